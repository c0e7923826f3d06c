package api

import (
	"encoding/base64"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// tenants returns a token that is confined to top/own, next to the volume top/own2/secret.
func tenants(t *testing.T) (s *site, root, tenant user) {
	s = newSite(t, 1)
	root = s.administrator()
	root.do(`POST /directories {"name":"top","quota":7340032}`)
	root.do(`POST /directories {"name":"top/own","quota":4194304,"max_iops":100}`)
	root.do(`POST /directories {"name":"top/own2"}`)
	root.do(`POST /volumes {"name":"top/own2/secret","size":1048576}`)
	tenant = s.user("tenant", admin.RoleAdmin, "top/own")
	tenant.do(`POST /volumes {"name":"top/own/v","size":1048576}`)
	return s, root, tenant
}

func TestNoNameLeadsOutOfTheDirectory(t *testing.T) {
	_, root, tenant := tenants(t)
	root.do(`POST /snapshots {"volume":"top/own2/secret","name":"s"}`)
	tenant.do(`POST /snapshots {"volume":"top/own/v","name":"s"}`)
	for name, code := range map[string]admin.Code{
		"top/own2/secret": forbidden, "/top/own2/secret": forbidden, "top": forbidden, "top/OWN/v": forbidden, "secret": forbidden,
		"top/own/../own2/secret": admin.Invalid, "top/own/./v": admin.Invalid, "top/own//v": admin.Invalid, "top/own/": admin.Invalid,
		"top/own/..": admin.Invalid, "//top/own/v": admin.Invalid,
	} {
		for _, request := range []string{
			"GET /volumes/$N", "DELETE /volumes/$N", "GET /snapshots/$N@s", "GET /directories/$N", "GET /schedules/$N",
			"GET /volumes?directory=$N", "GET /snapshots?volume=$N", "GET /snapshots?directory=$N", "GET /capacity?directory=$N", "GET /attachments?volume=$N",
			`POST /volumes {"name":"$N","size":512}`, `POST /directories {"name":"$N"}`, `POST /snapshots {"volume":"$N"}`,
			`POST /snapshot-groups {"volumes":["top/own/v","$N"]}`, `POST /exports {"source":"$N","name":"top/own/e"}`,
			`POST /exports {"source":"top/own/v","name":"$N"}`, `POST /volumes/$N/clone {"name":"top/own/c"}`,
			`POST /snapshots/$N@s/clone {"name":"top/own/c"}`, `POST /volumes/$V/clone {"name":"$N"}`, `POST /snapshots/$V@s/clone {"name":"$N"}`,
			`POST /volumes/$V/rename {"name":"$N"}`, `POST /volumes/$N/rename {"name":"top/own/c"}`, `POST /volumes/$V/rollback {"snapshot":"$N@s"}`,
		} {
			tenant.send(variables{"$N": name, "$V": "top/own/v"}.request(step{request: request})).fails(code)
		}
	}
	tenant.send("GET /volumes/top/own/../own2/secret").fails(unknownRoute)
	foreign := decode[Snapshot](root.do("GET /snapshots/top%2Fown2%2Fsecret@s")).UUID
	tenant.send("GET /snapshots/top%2Fown%2Fv@" + foreign).fails(admin.NotFound).lacks("secret")
	tenant.send(`POST /volumes/top%2Fown%2Fv/rollback {"snapshot":"` + foreign + `"}`).fails(admin.NotFound).lacks("secret")
	for _, position := range []string{"top/own2/secret", "top/own2/secret@s", "top/own2/secret@1/1", foreign} {
		for _, list := range []string{"volumes", "snapshots"} {
			tenant.send("GET /" + list + "?after=" + base64.RawURLEncoding.EncodeToString([]byte(position))).fails(admin.Invalid).lacks("secret")
		}
	}
}

func TestLinksAreNotFollowed(t *testing.T) {
	s, _, tenant := tenants(t)
	files, directory := ok(s.Admin.Conn()).Client, uint64(fsm.Root)
	for _, name := range []string{"top", "own"} {
		directory = ok(files.FindInode(t.Context(), &metapb.FindInodeRequest{Folder: directory, Name: name})).GetId()
	}
	for name, target := range map[string]string{"file": "../own2/secret", "dir": "/top/own2"} {
		ok(files.MakeInode(t.Context(), &metapb.MakeInodeRequest{Folder: directory, Name: name, Kind: metapb.InodeKind_SYMLINK, Target: target}))
	}
	for _, request := range []string{"GET /volumes/top%2Fown%2Ffile", "GET /volumes/top%2Fown%2Fdir%2Fsecret", "GET /directories/top%2Fown%2Fdir",
		`POST /exports {"source":"top/own/file"}`, `POST /volumes/top%2Fown%2Ffile/clone {"name":"top/own/c"}`} {
		tenant.send(request).fails(admin.NotFound).lacks("own2")
	}
	if r := tenant.send(`POST /volumes {"name":"top/own/dir/new","size":512}`); r.Code < 400 {
		t.Errorf("created a volume through a link: %s", r.Body)
	}
	tenant.do("GET /volumes").lacks("file", "dir")
	tenant.do("GET /volumes?directory=top/own/dir").lacks("secret")
	tenant.send(`POST /volumes {"name":"top/own/DiskDescriptor.xml","size":512}`).fails(forbidden)
}

func TestAConfinedTokenCannotRaiseItsLimits(t *testing.T) {
	_, _, tenant := tenants(t)
	for _, request := range []string{
		`PATCH /directories/top%2Fown {"quota":0}`, `PATCH /directories/%2Ftop%2Fown {"multi_attach":true}`, "DELETE /directories/top%2Fown",
		`PATCH /directories/top {"quota":0}`, `PATCH /volumes/top%2Fown%2Fv {"max_iops":0}`, `PATCH /volumes/top%2Fown%2Fv {"burst_iops":9999}`,
		`POST /volumes {"name":"top/own/w","size":512,"replicas_norm":16}`, `POST /directories {"name":"top/own/d","max_iops":0}`,
		`POST /volumes/top%2Fown%2Fv/clone {"name":"top/own/c","tier":3}`, `POST /exports {"source":"top/own/v","address":"127.0.0.9"}`,
	} {
		tenant.send(request).fails(forbidden)
	}
	tenant.send(`PATCH /volumes/top%2Fown {"multi_attach":true}`).fails(admin.NotFound)
	tenant.do(`POST /directories {"name":"top/own/d","quota":1073741824}`)
	tenant.send(`POST /volumes {"name":"top/own/d/w","size":4194304}`).fails(quotaExceeded)
	tenant.send(`POST /volumes/top%2Fown%2Fv/resize {"size":8388608}`).fails(quotaExceeded)
	tenant.send(`POST /volumes/top%2Fown%2Fv/clone {"name":"top/own/c","size":4194304}`).fails(quotaExceeded)
	tenant.do("GET /capacity").has(`"limit":4194304,"used":1048576`, `"available":3145728`).lacks("7340032", `"space"`, "allocatable")
	tenant.do("GET /volumes/top%2Fown%2Fv").has(`"max_iops":100`)
}

func TestResponsesNameNothingOutsideTheDirectory(t *testing.T) {
	_, root, tenant := tenants(t)
	root.do(`POST /snapshot-groups {"volumes":["top/own2/secret","top/own/v"],"name":"s"}`)
	root.do(`POST /snapshots/top%2Fown2%2Fsecret@s/clone {"name":"top/own/in"}`)
	root.do(`POST /snapshots/top%2Fown%2Fv@s/clone {"name":"top/own2/out","size":4194304}`)
	root.do(`POST /exports {"source":"top/own2/secret","name":"top/own/taken"}`)
	root.do(`POST /exports {"source":"top/own/v","name":"top/own2/export"}`)
	for _, list := range []string{"volumes", "snapshots", "snapshot-groups", "exports", "directories", "capacity"} {
		tenant.do("GET /"+list).lacks("own2", `"top"`)
	}
	tenant.send("DELETE /snapshots/top%2Fown%2Fv@s").fails(inUse).lacks("own2")
	tenant.send("DELETE /volumes/top%2Fown%2Fv").fails(inUse).lacks("own2")
	tenant.send(`POST /exports {"source":"top/own/v","name":"top/own/taken"}`).fails(admin.Exists).lacks("own2")
	tenant.send(`POST /volumes {"name":"top/own/w","size":1048576}`).fails(quotaExceeded).lacks("top", "7")
	root.send(`POST /volumes {"name":"top/own/w","size":1048576}`).fails(quotaExceeded).has("top")

	group := decode[Page[SnapshotGroup]](tenant.do("GET /snapshot-groups")).Items[0].UUID
	tenant.do("DELETE /snapshot-groups/" + group + "?defer=true")
	root.do("GET /snapshot-groups/" + group).has("secret").lacks("top/own/v")
}

func TestKeptSnapshotsStayInTheirDirectory(t *testing.T) {
	_, root, tenant := tenants(t)
	var kept []string
	for _, volume := range []string{"top/own/v", "top/own/v", "top/own2/secret"} {
		kept = append(kept, decode[Snapshot](root.do(`POST /snapshots {"volume":"`+volume+`"}`)).UUID)
	}
	tenant.do("DELETE /volumes/top%2Fown%2Fv?keep_snapshots=true")
	root.do("DELETE /volumes/top%2Fown2%2Fsecret?keep_snapshots=true")
	if got := views.Map(all[Snapshot](tenant, "/snapshots?limit=1"), func(s Snapshot) string { return s.UUID }); !slices.Equal(got, kept[:2]) {
		t.Errorf("listed %q, want %q", got, kept[:2])
	}
	tenant.do("POST /snapshots/" + kept[0] + `/clone {"name":"top/own/restored"}`)
	tenant.send("POST /snapshots/" + kept[2] + `/clone {"name":"top/own/stolen"}`).fails(admin.NotFound)
}

func TestAConfinedTokenSeesOnlyItsPartOfAnEvent(t *testing.T) {
	event := views.Event{Kind: "volume", Objects: []string{"own/a", "own2/b"}, Message: "own/a and own2/b were created", Count: 2}
	if got, visible := scope("own").event(event); !visible || strings.Join(got.Objects, " ") != "own/a" || got.Message != "" || got.Count != 0 {
		t.Errorf("got %+v, %v", got, visible)
	}
	for _, e := range []views.Event{{Kind: "volume", Objects: []string{"own2/b"}}, {Kind: "host", Objects: []string{"own"}}, {}} {
		if _, visible := scope("own").event(e); visible {
			t.Errorf("%+v is visible", e)
		}
		if _, visible := scope("").event(e); !visible {
			t.Errorf("%+v is hidden from a token that is not confined", e)
		}
	}
}

// A mount is the only way to rename a directory.
func (s *site) renameDirectory(from, to string) {
	ok(ok(s.Admin.Conn()).Client.Rename(s.t.Context(), &metapb.RenameRequest{Folder: fsm.Root, Name: from, NewFolder: fsm.Root, NewName: to}))
}

// awaitEvent waits until a token sees an event with a text.
func (u user) awaitEvent(text string) response {
	u.t.Helper()
	for range 600 {
		if r := u.do("GET /events?limit=1000"); strings.Contains(r.Body.String(), text) {
			return r
		}
		time.Sleep(100 * time.Millisecond)
	}
	u.t.Fatalf("no event has %s", text)
	return response{}
}

func TestATenantInheritsNothingWithTheNameOfADirectory(t *testing.T) {
	effort.Slow(t)
	for _, how := range []string{"delete", "rename"} {
		t.Run(how, func(t *testing.T) {
			s := newSite(t, 1)
			root, former := s.administrator(), s.user("former", admin.RoleProvisioner, "d")
			former.do(`POST /volumes {"name":"d/secret","size":512}`)
			kept := decode[Snapshot](former.do(`POST /snapshots {"volume":"d/secret"}`)).UUID
			task := decode[Task](former.do("POST /volumes/d%2Fsecret/flatten")).ID
			former.do("DELETE /volumes/d%2Fsecret?keep_snapshots=true")
			former.do("GET /snapshots").has(`"volume":"d/secret","volume_deleted":true`)
			if how == "delete" {
				root.do("DELETE /directories/d")
			} else {
				s.renameDirectory("d", "moved")
			}

			next := s.user("next", admin.RoleProvisioner, "d")
			next.do(`POST /volumes {"name":"d/own","size":512}`)
			next.do("GET /snapshots").lacks(kept)
			next.do("GET /tasks").lacks("secret")
			next.send("GET /tasks/" + task).fails(admin.NotFound)
			next.send("POST /snapshots/" + kept + `/clone {"name":"d/stolen"}`).fails(admin.NotFound)
			next.awaitEvent("d/own").lacks("secret")

			if how == "delete" {
				former.send("GET /volumes").fails(admin.Unauthenticated)
				root.do("GET /snapshots/" + kept).has(`"volume":"d:secret"`)
				root.awaitEvent("API token former was revoked")
			} else {
				former.send("GET /volumes/d%2Fown").fails(forbidden)
				former.do("POST /snapshots/" + kept + `/clone {"name":"moved/restored"}`)
				former.do("GET /tasks/" + task).has("moved/secret")
			}
		})
	}
}

func TestOnlyAKeptSnapshotHasADeletedVolume(t *testing.T) {
	root := newSite(t, 1).administrator()
	root.do(`POST /volumes {"name":"v (deleted)","size":512}`)
	root.do(`POST /snapshots {"volume":"v (deleted)"}`).has(`"volume":"v (deleted)"`).lacks("volume_deleted")
}

func TestQuotaErrorsHaveTheFiguresThatTheTokenMaySee(t *testing.T) {
	_, root, tenant := tenants(t)
	const want = `"detail":"quota exceeded: cannot add 5MiB to directory top/own, which uses 1MiB of its quota of 4MiB"`
	id := decode[Snapshot](tenant.do(`POST /snapshots {"volume":"top/own/v"}`)).UUID
	for _, u := range []user{root, tenant} {
		u.send("POST /snapshots/" + id + `/clone {"name":"top/own/c","size":5242880}`).fails(quotaExceeded).has(want)
	}
	tenant.send("GET /volumes?directory=/").fails(forbidden)
	root.awaitEvent(`"event":"quota-set","kind":"directory"`).lacks("folder")
	root.do("GET /status").lacks("folder")
}

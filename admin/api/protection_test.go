package api

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/ports"
)

// await repeats a request until its response has a text.
func (u user) await(request, text string) (r response) {
	u.t.Helper()
	eventually.Succeeds(u.t, time.Minute, func() error {
		if r = u.send(request); !strings.Contains(r.Body.String(), text) {
			return fmt.Errorf("%s: no %s in %s", request, text, r.Body)
		}
		return nil
	})
	return r
}

func (u user) awaitSuccess(started response) Task {
	u.t.Helper()
	return decode[Task](u.await("GET "+strings.TrimPrefix(started.Header().Get("Location"), Prefix), `"state":"succeeded"`))
}

func TestBackupsFromCreationToDeletion(t *testing.T) {
	effort.Slow(t)
	s, root, tenant := newTenant(t)
	const nas, password = " /backup-repositories/nas", "hushed-password"
	directory := s.Register("nas", password)
	create := "POST" + nas + `/backups {"source":"t/v"}`
	started := root.do(create, keyHeader, "k")
	root.do(create, keyHeader, "k").has(`"id":"1"`)

	tenant.do("GET /tasks").has(`"items":[]`)
	tenant.send("POST /tasks/1/cancel").fails(admin.NotFound)
	s.user("provisioner", admin.RoleProvisioner, "").send("POST /tasks/1/cancel").fails(forbidden)

	s.StartWorker("front")
	backup := root.awaitSuccess(started).Backup
	listed := decode[Page[Backup]](root.do("GET" + nas + "/backups?volume=t/v")).Items
	if len(listed) != 1 || backup != "t/v@"+listed[0].ID {
		t.Fatalf("the task has created %s, and the repository has %+v", backup, listed)
	}
	root.send("POST" + nas + `/restore {"backup":"t/v@latest"}`).fails(admin.Exists)
	root.send("POST" + nas + `/restore {"backup":"t/v@latest","name":"../x"}`).fails(admin.Invalid)
	restored := root.awaitSuccess(root.do("POST"+nas+`/restore {"backup":"`+listed[0].ID+`","name":"t/w"}`, keyHeader, "r"))
	tenant.do("GET /volumes/" + restored.VolumeUUID).has(`"name":"t/w"`)

	root.send("GET /backup-repositories/" + url.PathEscape(directory) + "/backups").fails(admin.NotFound)
	root.send(`PUT /backup-schedules/s {"repository":"` + directory + `","paths":["t"],"daily":1}`).fails(admin.NotFound)
	root.do("GET /backup-repositories").lacks(password)
	root.do("GET /tasks").lacks(password)

	remove := "DELETE" + nas + "/backups/" + url.PathEscape(backup)
	root.send("DELETE" + nas + "/backups/t%2Fv@latest").fails(admin.Invalid)
	ok(s.Admin.SetAppendOnly(t.Context(), "nas", true))
	root.send(remove).fails(admin.Refused)
	ok(s.Admin.SetAppendOnly(t.Context(), "nas", false))
	root.do(remove)
	root.send(remove).fails(admin.NotFound)

	root.do(`PUT /backup-schedules/s {"repository":"nas","paths":["t/v"],"daily":1}`)
	root.do("POST /backup-schedules/s/run", keyHeader, "s")
	root.await("GET /backup-schedules/s", `"state":"ok"`)
	root.do("GET" + nas + "/backups").has(`"schedule":"s"`)

	const shorter = ` {"repository":"nas","paths":["t/v"],"hourly":1}`
	if err := os.Rename(directory, t.TempDir()+"/unmounted"); err != nil {
		t.Fatal(err)
	}
	root.send("PUT /backup-schedules/s" + shorter).fails(admin.Refused).has("force=true")
	root.do("PUT /backup-schedules/s?force=true" + shorter).has(`"hourly":1`)
}

func (s *site) listen() admin.PairOptions {
	s.StartWorker("front")
	s.Go(func(ctx context.Context) { s.Admin.MirrorSite().Serve(ctx) })
	return admin.PairOptions{Addresses: []string{fmt.Sprint("127.0.0.1:", ok(ports.Free()))}}
}

func TestAMirrorFromCreationToFailover(t *testing.T) {
	effort.Slow(t)
	a, east, _ := newTenant(t)
	b := &site{Cluster: admintest.Start(t, 1), t: t}
	b.api = New(Config{Admin: b.Admin})
	west := b.administrator()
	west.do(`POST /directories {"name":"t","replicas_norm":1}`)
	token := ok(a.Admin.InvitePeer(t.Context(), "west", a.listen(), 0))
	ok(b.Admin.JoinPeer(t.Context(), "east", token, b.listen()))
	east.do("GET /mirror-peers/west").has(`"state":"paired"`)

	east.do(`POST /mirrors {"name":"m","peer":"west","volumes":["t/v"]}`, keyHeader, "create").has(`"interval_seconds":300`, `"volumes":["t/v"]`)
	east.do(`PATCH /mirrors/m {"interval_seconds":600}`).has(`"interval_seconds":600`)
	east.do("POST /mirrors/m/sync", keyHeader, "sync")
	west.await("GET /mirrors", `"last_sync"`).has(`"role":"secondary"`)
	west.send("POST /mirrors/m/sync").fails(admin.Refused)
	west.send("POST /mirrors/m/promote").fails(admin.Refused)
	west.do(`POST /mirrors/m/clone {"directory":"drill"}`, keyHeader, "clone").has(`"drill/t/v"`)

	east.do("POST /mirrors/m/demote", keyHeader, "demote").lacks(`"role":"primary"`)
	west.do("POST /mirrors/m/promote", keyHeader, "promote").has(`"role":"primary"`)
	east.await("GET /mirrors/m", `"role":"secondary"`)
	east.do("POST /mirrors/m/promote?force=true").has(`"role":"primary"`)
	east.send("POST /mirrors/m/resync").fails(admin.Refused)
	east.do("DELETE /mirrors/m")
	east.send("GET /mirrors/m").fails(admin.NotFound)
	east.do("GET /volumes/t%2Fv")
}

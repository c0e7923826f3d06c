package api

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/uuid"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/blockstore"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// tenantBounds has the routes that a confined token can call, by the rows of the table in
// docs/how-to/tenants.md that bound what they use. Every route is an API request.
var tenantBounds = map[string]string{
	"API requests": `getToken getCapacity listEvents listDirectories getDirectory listVolumes getVolume listSchedules getSchedule listSnapshots
		getSnapshot listSnapshotGroups getSnapshotGroup listAttachments listExports getExport listTasks getTask
		listTrash getTrashEntry purgeTrashEntry listClaims clearClaims
		deleteDirectory deleteSchedule deleteSnapshotGroup deleteExport replaceExport cancelTask`,
	"Usage measurements": "getVolumeUsage listSnapshotUsage",
	"Volume space":       "createVolume resizeVolume cloneVolume cloneSnapshot rollBackVolume",
	"Snapshot space":     "createSnapshot createSnapshotGroup updateSnapshot deleteSnapshot setSchedule resizeVolume cloneVolume rollBackVolume deleteVolume",
	"Snapshots":          "createSnapshot createSnapshotGroup setSchedule cloneVolume",
	"Volumes":            "createDirectory createVolume cloneVolume cloneSnapshot restoreTrashEntry",
	"NBD exports":        "createExport",
	"Unfinished tasks":   "flattenVolume",
	"Labels":             "updateVolume updateSnapshot",
	"Attachments":        "attachVolume detachVolume",
	"Replicas and tiers": "updateDirectory updateVolume",
	"IOPS and bandwidth": "renameVolume cloneVolume cloneSnapshot",
}

func TestEveryRouteOfATenantHasABound(t *testing.T) {
	page := string(ok(os.ReadFile("../../docs/how-to/tenants.md")))
	decided := map[string]bool{}
	for resource, ids := range tenantBounds {
		if !strings.Contains(page, "\n| "+resource+" |") {
			t.Errorf("the manual has no bound for %q", resource)
		}
		for id := range strings.FieldsSeq(ids) {
			decided[id] = true
		}
	}
	for _, r := range routes() {
		if !r.needs.unconfined && !decided[r.id] {
			t.Errorf("a confined token can call %s: bound what it uses and add it to tenantBounds, or close it to such tokens", r.id)
		}
		delete(decided, r.id)
	}
	if len(decided) > 0 {
		t.Errorf("these routes do not exist: %v", decided)
	}
}

// newTenant returns a token that is confined to t, which has a quota of 4 MiB and the volume t/v.
func newTenant(t *testing.T) (s *site, root, tenant user) {
	s = newSite(t, 1)
	root = s.administrator()
	root.do(`POST /directories {"name":"t","quota":4194304,"replicas_norm":1}`)
	tenant = s.user("tenant", admin.RoleAdmin, "t")
	tenant.do(`POST /volumes {"name":"t/v","size":1048576}`)
	return s, root, tenant
}

// write allocates the first chunk of a volume.
func (s *site) write(name string) {
	s.t.Helper()
	client := ok(s.NewClient(nil).BlockClient())
	blocktest.Must(s.t, ok(client.Open(s.t.Context(), "/"+name, blockstore.OpenOptions{})), blocktest.Write(0, blocktest.Bytes(1, 4096)))
	if err := client.Close(); err != nil {
		s.t.Fatal(err)
	}
}

func TestATenantCannotKeepUnboundedSnapshots(t *testing.T) {
	effort.Slow(t)
	s, root, tenant := newTenant(t)
	root.do(`PATCH /directories/t/tenant-limits {"set":{"snapshot_space":2097152}}`).has(`{"resource":"snapshot_space","limit":2097152,"used":0}`)
	s.write("t/v")
	kept := decode[Snapshot](tenant.do(`POST /snapshots {"volume":"t/v"}`)).UUID
	tenant.do("DELETE /volumes/t%2Fv?keep_snapshots=true")
	tenant.do(`POST /directories {"name":"t/d"}`)
	tenant.do(`POST /volumes {"name":"t/d/origin","size":1048576}`)
	s.write("t/d/origin")
	tenant.do(`POST /volumes/t%2Fd%2Forigin/clone {"name":"t/v"}`)
	tenant.do("DELETE /volumes/t%2Fd%2Forigin?defer=true")
	tenant.do("DELETE /directories/t%2Fd")
	tenant.do("GET /capacity").has(`"limit":4194304,"used":1048576`, `{"resource":"snapshot_space","limit":2097152,"used":2097152}`)

	s.write("t/v")
	for _, request := range []string{
		`POST /snapshots {"volume":"t/v"}`, `POST /snapshot-groups {"volumes":["t/v"]}`, `POST /volumes/t%2Fv/clone {"name":"t/c"}`,
		`PUT /schedules/t%2Fv {"daily":1}`,
	} {
		tenant.send(request).fails(quotaExceeded).has("tenant limit snapshot_space exceeded: cannot add 1MiB to directory t, which uses 2MiB of 2MiB")
	}
	root.do("GET /status").has("tenant-limit-reached")
	tenant.send(`PATCH /directories/t/tenant-limits {"unlimited":["snapshot_space"]}`).fails(forbidden)
	tenant.do("DELETE /snapshots/" + kept)
	tenant.do(`PUT /schedules/t%2Fv {"daily":1}`)
	tenant.send(`POST /volumes/t%2Fv/resize {"size":2097152}`).fails(quotaExceeded)
	root.do(`POST /snapshots {"volume":"t/v","name":"backup"}`)
	root.do(`PATCH /directories/t/tenant-limits {"inherit":["snapshot_space"]}`).has(`"limit":16777216`)
	tenant.do(`POST /snapshots {"volume":"t/v","name":"own"}`)
}

func TestConcurrentRequestsCannotExceedATenantLimit(t *testing.T) {
	effort.Slow(t)
	s, root, tenant := newTenant(t)
	root.do(`PATCH /directories/t/tenant-limits {"set":{"volumes":4,"exports":3,"snapshots":3}}`)
	tokens := []user{tenant, s.user("second", admin.RoleProvisioner, "t")}
	for _, request := range []string{
		`POST /directories {"name":"t/d%d"}`, `POST /exports {"source":"t/v","name":"t/e%d"}`, `POST /snapshots {"volume":"t/v","name":"s%d"}`,
	} {
		var requests sync.WaitGroup
		var created atomic.Int32
		for i := range 8 {
			requests.Go(func() {
				if r := tokens[i%2].send(fmt.Sprintf(request, i)); r.Code == http.StatusCreated {
					created.Add(1)
				} else {
					r.fails(quotaExceeded)
				}
			})
		}
		if requests.Wait(); created.Load() != 3 {
			t.Errorf("%s: %d succeeded", request, created.Load())
		}
	}
	snapshot := all[Snapshot](tenant, "/snapshots?limit=9")[0].UUID
	tenant.send("POST /snapshots/" + snapshot + `/clone {"name":"t/c"}`).fails(quotaExceeded).has("volumes")
	tenant.send(`POST /volumes {"name":"t/v","size":512}`).fails(admin.Exists)
	s.user("other", admin.RoleProvisioner, "u").do(`POST /directories {"name":"u/d"}`)
}

func TestATenantHasAShareOfTheTasks(t *testing.T) {
	_, root, tenant := newTenant(t)
	root.do(`PATCH /directories/t/tenant-limits {"set":{"tasks":1}}`)
	tenant.do(`POST /volumes/t%2Fv/clone {"name":"t/a"}`)
	tenant.do(`POST /volumes/t%2Fv/clone {"name":"t/b"}`)
	tenant.do("POST /volumes/t%2Fa/flatten")
	tenant.do("POST /volumes/t%2Fa/flatten")
	tenant.send("POST /volumes/t%2Fb/flatten").fails(rateLimited).has("tenant limit tasks")
}

func TestATenantCannotEscapeAnIOLimit(t *testing.T) {
	s, root, tenant := newTenant(t)
	root.do(`PATCH /volumes/t%2Fv {"max_iops":100}`)
	root.do(`POST /directories {"name":"t/slow","max_bandwidth":1048576}`)
	kept := decode[Snapshot](tenant.do(`POST /snapshots {"volume":"t/v","name":"s"}`)).UUID
	tenant.do(`POST /volumes/t%2Fv/rollback {"snapshot":"s"}`).has(`"max_iops":100`)
	tenant.do(`POST /volumes/t%2Fv/rename {"name":"t/slow/v"}`).has(`"max_iops":100`)
	tenant.do(`POST /volumes/t%2Fslow%2Fv/rename {"name":"t/slow/w"}`)
	tenant.send(`POST /volumes/t%2Fslow%2Fw/rename {"name":"t/w"}`).fails(forbidden).has("I/O limits")
	const both = `"max_iops":100,"max_bandwidth":1048576`
	tenant.do(`POST /volumes/t%2Fslow%2Fw/clone {"name":"t/a"}`).has(both)
	tenant.do(`POST /snapshots/` + kept + `/clone {"name":"t/b"}`).has(both)
	tenant.do("DELETE /volumes/t%2Fslow%2Fw?keep_snapshots=true")
	tenant.send("DELETE /directories/t%2Fslow").fails(forbidden)
	tenant.do(`POST /snapshots/` + kept + `/clone {"name":"t/c"}`).has(both)
	root.do(`POST /snapshots/` + kept + `/clone {"name":"t/free"}`).lacks(`"max_iops":100`)

	confined := admin.WithToken(t.Context(), views.APIToken{Directory: "t"}) // the leader does not rely on the API's check
	if _, err := s.Admin.SetAttributes(confined, "t/a", admin.AttributeOptions{Values: attr.Values{"max-iops": "none"}}); admin.CodeOf(err) != admin.Refused {
		t.Errorf("removing a limit: %v", err)
	}
}

func TestTheSnapshotsOfATenantHaveTheLimitsOfTheirVolume(t *testing.T) {
	s, root, tenant := newTenant(t)
	meta := ok(client.New(s.MDS()))
	defer meta.Close()
	wantLimit := func(snapshot string, want uint64) {
		t.Helper()
		id := uuid.MustParse(snapshot)
		reply := ok(meta.OpenSnapshot(t.Context(), &metapb.OpenSnapshotRequest{Id: id[:], ReadsParent: true}))
		if got := reply.GetLimits().GetAttributes().GetMaxIops(); got != want {
			t.Errorf("the snapshot is limited to %d IOPS, want %d", got, want)
		}
	}
	own := decode[Snapshot](tenant.do(`POST /snapshots {"volume":"t/v","name":"s"}`)).UUID
	wantLimit(own, 0)
	root.do(`PATCH /directories/t {"max_iops":100}`)
	wantLimit(own, 100)
	tenant.do(`POST /volumes/t%2Fv/rollback {"snapshot":"s"}`)
	wantLimit(own, 100)
	tenant.do("DELETE /volumes/t%2Fv?keep_snapshots=true")
	wantLimit(own, 100)

	root.do(`POST /volumes {"name":"tv","size":1048576,"replicas_norm":1,"max_iops":100}`)
	wantLimit(decode[Snapshot](root.do(`POST /snapshots {"volume":"tv","name":"s"}`)).UUID, 0)
}

func TestATenantCannotEscapeAnExportRestriction(t *testing.T) {
	_, root, tenant := newTenant(t)
	tenant.do(`POST /snapshots {"volume":"t/v","name":"s"}`)
	tenant.do(`POST /exports {"source":"t/v","clients":["unix"]}`)
	tenant.do(`PUT /exports/t%2Fv {"read_only":true}`)
	const rollback = `POST /volumes/t%2Fv/rollback {"snapshot":"s"}`
	tenant.do(rollback)
	exporting := []string{`POST /exports {"source":"t/v","name":"t/second"}`, `POST /exports {"source":"t/v@s"}`}
	changing := []string{"DELETE /exports/t%2Fv", "PUT /exports/t%2Fv {}"}
	copying := []string{`POST /volumes/t%2Fv/clone {"name":"t/c"}`, `POST /snapshots/t%2Fv@s/clone {"name":"t/c"}`, "DELETE /volumes/t%2Fv?keep_snapshots=true"}
	refused := func(requests ...[]string) {
		t.Helper()
		for _, request := range slices.Concat(requests...) {
			tenant.send(request).fails(forbidden).has("administrator").lacks("elsewhere")
		}
	}
	root.do(`PUT /exports/t%2Fv {"read_only":true}`)
	refused(exporting, changing, []string{rollback})
	tenant.do(`POST /snapshots/t%2Fv@s/clone {"name":"t/writable"}`)
	root.do(`PUT /exports/t%2Fv {"clients":["10.0.0.0/8"]}`)
	refused(exporting, changing, copying)
	tenant.do(rollback)
	root.do("PUT /exports/t%2Fv {}")
	tenant.do("DELETE /exports/t%2Fv")
	root.do(`POST /exports {"source":"t/v","name":"elsewhere","hosts":["h"]}`)
	refused(exporting, copying)
	tenant.do(`POST /volumes/t%2Fv/rename {"name":"t/w"}`)
	tenant.send(`POST /exports {"source":"t/w"}`).fails(forbidden)
}

func TestARestrictedVolumeCannotTakeOverALeftoverExport(t *testing.T) {
	effort.Slow(t)
	_, root, tenant := newTenant(t)
	const rename = `POST /volumes/t%2Fv/rename {"name":"t/w"}`
	root.do(`POST /exports {"source":"t/v"}`)
	for _, source := range []string{"t/w", "t/w@s"} {
		tenant.do(`POST /volumes {"name":"t/w","size":1048576}`)
		tenant.do(`POST /snapshots {"volume":"t/w","name":"s"}`)
		tenant.do(`POST /exports {"source":"` + source + `","name":"t/door"}`)
		tenant.do("DELETE /snapshots/t%2Fw@s")
		tenant.do("DELETE /volumes/t%2Fw")
		for _, restriction := range []string{`{"read_only":true}`, `{"clients":["10.0.0.1"]}`} {
			root.do("PUT /exports/t%2Fv " + restriction)
			tenant.send(rename).fails(forbidden).has("choose another name")
		}
		root.do(rename)
		root.send("GET /exports/t%2Fdoor").fails(admin.NotFound)
		tenant.do(`POST /volumes/t%2Fw/rename {"name":"t/v"}`)
	}
}

func TestKeptSnapshotsStayRestricted(t *testing.T) {
	_, root, tenant := newTenant(t)
	const create = `POST /volumes {"name":"t/d/v","size":1048576}`
	tenant.do(`POST /directories {"name":"t/d"}`)
	tenant.do(create)
	kept := decode[Snapshot](tenant.do(`POST /snapshots {"volume":"t/d/v"}`)).UUID
	root.do(`POST /exports {"source":"t/d/v","clients":["10.0.0.1"]}`)
	root.do("DELETE /volumes/t%2Fd%2Fv?keep_snapshots=true")
	tenant.do(create)
	tenant.send(`POST /volumes/t%2Fd%2Fv/rename {"name":"t/w"}`).fails(forbidden).has("deleted volume")
	tenant.do("DELETE /volumes/t%2Fd%2Fv")
	tenant.send(`POST /volumes/t%2Fv/rename {"name":"t/d/v (deleted)"}`).fails(forbidden).has("deleted volume")
	tenant.send("DELETE /directories/t%2Fd").fails(forbidden).has("deleted volume")
	tenant.send("POST /snapshots/" + kept + `/clone {"name":"t/c"}`).fails(forbidden)
	tenant.do("DELETE /snapshots/" + kept)
	tenant.do("DELETE /directories/t%2Fd")
}

func TestATenantCannotOutrunGarbageCollection(t *testing.T) {
	effort.Slow(t)
	for name, discard := range map[string]string{
		"rollback": `POST /volumes/t%2Fv/rollback {"snapshot":"s"}`, "deletion": "DELETE /volumes/t%2Fv?keep_snapshots=true",
	} {
		t.Run(name, func(t *testing.T) {
			s, root, tenant := newTenant(t)
			other := s.user("other", admin.RoleProvisioner, "u")
			root.do(`PATCH /directories/u {"quota":512}`)
			tenant.do(`POST /snapshots {"volume":"t/v","name":"s"}`)
			s.write("t/v")
			tenant.do(discard)
			tenant.do(`POST /volumes {"name":"t/a","size":512}`)
			root.do(`PATCH /directories/t {"quota":524288}`)
			for _, request := range []string{
				`POST /volumes {"name":"t/b","size":512}`, `POST /volumes/t%2Fa/clone {"name":"t/b"}`, `POST /volumes/t%2Fa/resize {"size":1024}`,
			} {
				tenant.send(request).fails(rateLimited).has("still being freed")
			}
			other.do(`POST /volumes {"name":"u/v","size":512}`)
		})
	}
}

func TestNullDoesNotRemoveAQuota(t *testing.T) {
	_, root, _ := newTenant(t)
	root.do(`PATCH /directories/t {"quota":null}`).has(`"limit":4194304`)
	root.do(`PATCH /directories/t {"quota":0}`).lacks(`"quota"`)
}

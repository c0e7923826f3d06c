package admin_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/google/uuid"
	"google.golang.org/grpc"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/blockstore"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

func TestAnInterruptedRestoreResumes(t *testing.T) {
	_, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	earlier := backUp(t, c, r, "demo")
	writeBlock(t, c, "demo", 0, 1)
	writeBlock(t, c, "demo", 1<<20, 2)
	backUp(t, c, r, "demo")

	interrupted, cancel := context.WithCancel(ctx)
	_, err := c.RestoreBackup(interrupted, r, "demo", admin.RestoreOptions{To: "copy", Progress: func(admin.BackupProgress) { cancel() }})
	wantError(t, err, admin.Failed, "run the same command again")
	if v := ok(c.Volume(ctx, "copy")); v.Status != "importing" || v.Import.Upto == 0 {
		t.Errorf("%+v", v)
	}
	_, err = c.RestoreBackup(ctx, r, earlier.At(), admin.RestoreOptions{To: "copy"})
	wantError(t, err, admin.Exists, "is incomplete")

	ok(c.RestoreBackup(ctx, r, "demo@latest", admin.RestoreOptions{To: "copy", Progress: func(p admin.BackupProgress) {
		if p.Position <= 1<<20 {
			t.Errorf("the data before %d was written again", p.Position)
		}
	}}))
	if !bytes.Equal(contentsOf(t, c, "copy"), contentsOf(t, c, "demo")) || len(ok(c.ListSnapshots(ctx, "copy"))) > 0 {
		t.Error("the restored volume differs, or has a snapshot")
	}
	for _, to := range []string{"copy", "demo"} {
		_, err = c.RestoreBackup(ctx, r, "demo", admin.RestoreOptions{To: to})
		wantError(t, err, admin.Exists, "already exists")
	}
	_, err = c.RestoreBackup(ctx, r, "demo", admin.RestoreOptions{To: "wide", Attributes: attr.Values{"replicas": "3"}})
	wantError(t, err, admin.Refused, "requires 2 replicas")

	check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "demo"))))
	ok(c.RestoreBackup(ctx, r, "demo", admin.RestoreOptions{}))
	wantBlock(t, c, "demo", 1<<20, 2)
}

func TestARestoredFileIsSparseAndCompleteOrAbsent(t *testing.T) {
	_, c := withVolume(t, 1)
	r, store := newRepository(t)
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "demo.img")
	writeBlock(t, c, "demo", 4096, 1)
	backUp(t, c, r, "demo")

	store.hook(func() error { return objects.ErrUnavailable })
	_, err := r.RestoreToFile(ctx, "demo", file, admin.RestoreFileOptions{})
	wantError(t, err, admin.Unavailable, "cannot restore demo@")
	if left := ok(filepath.Glob(file + "*")); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
	store.hook(nil)
	check(os.WriteFile(file+".partial", bytes.Repeat([]byte{1}, 3<<20), 0o600)) // of a killed restore
	ok(r.RestoreToFile(ctx, "demo", file, admin.RestoreFileOptions{}))
	if used := ok(os.Stat(file)).Sys().(*syscall.Stat_t).Blocks * 512; used >= 1<<20 || !bytes.Equal(ok(os.ReadFile(file)), contentsOf(t, c, "demo")) {
		t.Errorf("the file differs, or is not sparse: it uses %d bytes", used)
	}
	_, err = r.RestoreToFile(ctx, "demo", file, admin.RestoreFileOptions{})
	wantError(t, err, admin.Exists, "already exists")
}

func TestAFileOfAMountKeepsItsLength(t *testing.T) {
	_, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	ok(ok(c.Conn()).Meta.Create(ctx, &metapb.CreateRequest{Path: "/notes", Size: 4096 + 100, Attributes: ok(smallVolume.Attributes.Proto())}))
	client := ok(c.BlockClient())
	blocktest.Must(t, ok(client.Open(ctx, "/notes", blockstore.OpenOptions{SetsLength: true})), blocktest.Write(0, blocktest.Bytes(1, 8192)))
	check(client.Close())
	backUp(t, c, r, "notes")
	ok(c.RestoreBackup(ctx, r, "notes", admin.RestoreOptions{To: "copy"}))
	if size, file := ok(c.Volume(ctx, "copy")).Size, contentsOfBackup(t, r, "notes"); size != 4196 || len(file) != 4196 {
		t.Errorf("the volume has %d bytes, and the file %d", size, len(file))
	}
	if !bytes.Equal(contentsOf(t, c, "copy"), append(blocktest.Bytes(1, 8192)[:4196], make([]byte, 412)...)) {
		t.Error("the restored file differs")
	}
}

func TestABackupOfAnOldSnapshotIsNotTheLatest(t *testing.T) {
	_, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	writeBlock(t, c, "demo", 0, 1)
	ok(c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: "old"}))
	writeBlock(t, c, "demo", 0, 2)
	current := backUp(t, c, r, "demo")
	backUp(t, c, r, "demo@old")
	if !bytes.Equal(contentsOfBackup(t, r, "demo"), contentsOf(t, c, "demo")) {
		t.Error("the latest backup has old data")
	}
	for _, latest := range []bool{false, true} {
		if chosen := ok(r.PlanRestoreAll(ctx, "", latest)).Backups(); len(chosen) != 1 || chosen[0].ID != current.ID {
			t.Errorf("chose %+v, want %s", chosen, current.ID)
		}
	}
}

// racingMeta runs a function after the first creation of a volume.
type racingMeta struct {
	metapb.MetaClient
	created func()
}

func (m racingMeta) Create(ctx context.Context, r *metapb.CreateRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	defer m.created()
	return m.MetaClient.Create(ctx, r)
}

func TestARestoreThatAnotherHasCompletedSucceeds(t *testing.T) {
	cluster, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx, o := t.Context(), admin.RestoreOptions{To: "copy"}
	writeBlock(t, c, "demo", 0, 1)
	backUp(t, c, r, "demo")
	overtake := sync.OnceFunc(func() { ok(c.RestoreBackup(ctx, r, "demo", o)) })
	ok(cluster.NewClient(func(conn *admin.Conn) { conn.Meta = racingMeta{conn.Meta, overtake} }).RestoreBackup(ctx, r, "demo", o))
	wantBlock(t, c, "copy", 0, 1)
}

func TestAReusedPathOrExportBelongsToTheNewerVolume(t *testing.T) {
	_, lost := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	ok(lost.CreateVolume(ctx, "vm", smallVolume))
	ok(lost.ExportNBD(ctx, "demo", admin.NBDExportOptions{Name: "db"}))
	backUp(t, lost, r, "demo", "vm")
	ok(lost.UnexportNBD(ctx, "db"))
	check(lost.RenameVolume(ctx, "vm", "unused"))
	ok(lost.CreateDirectory(ctx, "vm", nil))
	ok(lost.CreateVolume(ctx, "vm/disk", smallVolume))
	ok(lost.ExportNBD(ctx, "vm/disk", admin.NBDExportOptions{Name: "db"}))
	backUp(t, lost, r, "vm")

	c, plan := admintest.Start(t, 1).Admin, ok(r.PlanRestoreAll(ctx, "", false))
	wantNotice(t, plan.Warnings, "vm is not restored")
	wantNotice(t, plan.Warnings, "demo does not get its export db")
	ok(c.RestoreAll(ctx, plan, admin.RestoreAllOptions{}))
	if e := ok(c.NBDExports(ctx)); len(e) != 2 || e[0].Name != "db" || e[0].Volume != "vm/disk" || e[1].Volume != "demo" || len(e[1].Clients) != 1 {
		t.Errorf("exports: %+v", e)
	}
}

const (
	lunVolume = "iscsi/t/1"
	initiator = "iqn.2026-01.example:host"
)

// backUpSite backs up a cluster that has a directory, an export and a target.
func backUpSite(t *testing.T) (*admin.Client, *admin.Repository) {
	_, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	ok(c.SetAttributes(ctx, "/", admin.AttributeOptions{Values: smallVolume.Attributes}))
	ok(c.CreateDirectory(ctx, "prod", attr.Values{"max-iops": "5000"}))
	ok(c.SetQuota(ctx, "prod", 1<<30))
	ok(c.SetTenantLimits(ctx, "prod", admin.TenantLimitChange{Set: map[string]uint64{"volumes": 7, "snapshots": admin.NoTenantLimit}}))
	ok(c.CreateVolume(ctx, "prod/db", admin.VolumeOptions{Size: 2 << 20, Attributes: attr.Values{"tier": "1"}, Labels: views.Labels{"env": "prod"}}))
	writeBlock(t, c, "prod/db", 0, 1)
	ok(c.ScheduleSnapshots(ctx, "prod/db", &views.Schedule{Weekly: 2}))
	ok(c.ExportNBD(ctx, "prod/db", admin.NBDExportOptions{Name: "db", ReadOnly: true, Clients: []string{"cert:app"}}))
	ok(c.PutCHAPAccount(ctx, "user", []byte("a long secret"), true))
	ok(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"127.0.0.1:3261,2"}, Initiators: []string{initiator}, Account: "user"}))
	ok(c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Size: 2 << 20, BlockSize: 4096, ReadOnly: true}))
	backUp(t, c, r, "/")
	return c, r
}

func TestALostClusterIsRestored(t *testing.T) {
	effort.Slow(t)
	lost, r := backUpSite(t)
	cluster, ctx := admintest.Start(t, 1), t.Context()
	c, plan := cluster.Admin, ok(r.PlanRestoreAll(ctx, "", false))
	interrupted, cancel := context.WithCancel(ctx)
	_, err := c.RestoreAll(interrupted, plan, admin.RestoreAllOptions{Progress: func(admin.BackupProgress) { cancel() }})
	wantError(t, err, admin.Failed, "to resume")
	ok(c.RestoreAll(ctx, plan, admin.RestoreAllOptions{}))

	wantBlock(t, c, "prod/db", 0, 1)
	for _, name := range []string{"demo", "prod/db", lunVolume} {
		was, is := ok(lost.Volume(ctx, name)), ok(c.Volume(ctx, name))
		if !reflect.DeepEqual([]any{was.UUID, was.View, was.Schedule, was.Quotas, was.Labels["env"]},
			[]any{is.UUID, is.View, is.Schedule, is.Quotas, is.Labels["env"]}) {
			t.Errorf("%s was %+v, and is %+v", name, was, is)
		}
	}
	if was, is := ok(lost.TenantLimits(ctx, "prod")), ok(c.TenantLimits(ctx, "prod")); !reflect.DeepEqual(was, is) {
		t.Errorf("the tenant limits were %+v, and are %+v", was, is)
	}
	if e := ok(c.NBDExports(ctx)); len(e) != 1 || e[0].Name != "db" || !e[0].ReadOnly || !slices.Equal(e[0].Clients, []string{"cert:app"}) {
		t.Errorf("exports: %+v", e)
	}
	was, is := ok(lost.Target(ctx, "t")), ok(c.Target(ctx, "t"))
	was.LUNs[0].Kept = true
	if !reflect.DeepEqual([]any{was.Portals, was.Initiators, was.Account, was.LUNs, "stopped"}, []any{is.Portals, is.Initiators, is.Account, is.LUNs, is.State}) {
		t.Errorf("the target was %+v, and is %+v", was, is)
	}
	wantNotice(t, cluster.Notices(), "pstorage iscsi account-set -u user")

	ok(c.UnexportNBD(ctx, "db"))
	again := ok(c.RestoreAll(ctx, plan, admin.RestoreAllOptions{}))
	if slices.ContainsFunc(again, func(r views.Restored) bool { return !r.Existed }) || len(ok(c.NBDExports(ctx))) > 0 {
		t.Errorf("a repeated restore has changed the cluster: %+v", again)
	}
	wantNotice(t, cluster.Notices(), "prod/db was restored earlier and has no NBD export")
}

func serialNumber(t *testing.T, c *admin.Client, volume string) uuid.UUID {
	f := ok(ok(c.Conn()).Meta.Lookup(t.Context(), &metapb.LookupRequest{Path: "/" + volume}))
	return f.SerialNumber(uuid.MustParse(ok(c.BackupClusterID(t.Context()))))
}

func TestOnlyARestoredLUNKeepsItsSerialNumber(t *testing.T) {
	effort.Slow(t)
	lost, r := backUpSite(t)
	c, ctx := admintest.Start(t, 1).Admin, t.Context()
	plan, original := ok(r.PlanRestoreAll(ctx, "", false)), serialNumber(t, lost, lunVolume)
	ok(c.RestoreAll(ctx, plan, admin.RestoreAllOptions{}))
	ok(c.RestoreBackup(ctx, r, lunVolume, admin.RestoreOptions{To: "copy"}))
	if lun, copied := serialNumber(t, c, lunVolume), serialNumber(t, c, "copy"); lun != original || copied == original {
		t.Errorf("the original has %s, the LUN %s, and the copy %s", original, lun, copied)
	}
	drill := admintest.Start(t, 1).Admin
	ok(drill.RestoreAll(ctx, plan, admin.RestoreAllOptions{VolumesOnly: true}))
	if serialNumber(t, drill, lunVolume) == original {
		t.Error("the volume of a drill has the serial number of the original")
	}
}

// guardKeeper fails a test if an export is removed by a request of its own.
type guardKeeper struct {
	metapb.MetaClient
	t *testing.T
}

func (m guardKeeper) DeleteExport(ctx context.Context, r *metapb.DeleteExportRequest, _ ...grpc.CallOption) (*metapb.DeleteExportReply, error) {
	m.t.Errorf("a crash now leaves the volume of %s unguarded", r.Name)
	return m.MetaClient.DeleteExport(ctx, r)
}

func TestALUNReplacesItsGuardInOneStep(t *testing.T) {
	effort.Slow(t)
	_, lost := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	ok(lost.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"127.0.0.1:3261"}}))
	ok(lost.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Volume: "demo"}))
	backUp(t, lost, r, "demo")
	c := admintest.Start(t, 1).NewClient(func(conn *admin.Conn) { conn.Meta = guardKeeper{conn.Meta, t} })
	ok(c.RestoreAll(ctx, ok(r.PlanRestoreAll(ctx, "", false)), admin.RestoreAllOptions{}))
	if exports, target := ok(c.NBDExports(ctx)), ok(c.Target(ctx, "t")); len(exports) != 0 || len(target.LUNs) != 1 {
		t.Errorf("%+v, %+v", exports, target)
	}
}

func TestARestoredLUNHasItsHostGroupsButNotTheirNamesakes(t *testing.T) {
	effort.Slow(t)
	_, lost := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	ok(lost.PutCHAPAccount(ctx, "user", []byte("a long secret"), true))
	ok(lost.CreateHostGroup(ctx, "backup", admin.HostGroupOptions{Initiators: &[]string{initiator}, Account: new("user")}))
	ok(lost.CreateHostGroup(ctx, "esx", admin.HostGroupOptions{Initiators: &[]string{initiator}}))
	ok(lost.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"127.0.0.1:3261"}}))
	ok(lost.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Volume: "demo", Groups: []string{"esx", "backup:ro"}}))
	backUp(t, lost, r, "demo")
	c := admintest.Start(t, 1).Admin
	ok(c.CreateHostGroup(ctx, "esx", admin.HostGroupOptions{Initiators: &[]string{"iqn.another"}}))
	ok(c.RestoreAll(ctx, ok(r.PlanRestoreAll(ctx, "", false)), admin.RestoreAllOptions{}))
	access, group := ok(c.Target(ctx, "t")).LUNs[0].GroupList(), ok(c.HostGroups(ctx, "backup"))[0]
	if !slices.Equal(access, []string{"backup:ro"}) || group.Account != "user" || len(group.Initiators) != 1 {
		t.Errorf("%q, %+v", access, group)
	}
}

func TestATargetRestoredWithoutItsHostsNamesTheRemedy(t *testing.T) {
	effort.Slow(t)
	_, lost := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx, portals := t.Context(), []string{"127.0.0.1:3261,1@far"}
	join := func(c *admin.Client) {
		ok(ok(c.Conn()).Targets.Sync(ctx, &targetpb.SyncRequest{Host: "far", HostId: "id", Place: "p", AnyVolume: true, Features: uint32(targetpb.Current)}))
	}
	join(lost)
	ok(lost.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: portals}))
	ok(lost.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Volume: "demo"}))
	backUp(t, lost, r, "demo")
	cluster := admintest.Start(t, 1)
	ok(cluster.Admin.RestoreAll(ctx, ok(r.PlanRestoreAll(ctx, "", false)), admin.RestoreAllOptions{}))
	wantNotice(t, cluster.Notices(), "iscsi set -t iqn.2014-04.com.pstorage:t -a "+portals[0])
	join(cluster.Admin)
	if got := ok(cluster.Admin.SetTarget(ctx, "t", admin.SetTargetOptions{Portals: portals})); got.Portals[0].Host != "far" {
		t.Errorf("%+v", got)
	}
}

func TestARestoredVolumeIsNeverMoreOpenThanTheOriginal(t *testing.T) {
	effort.Slow(t)
	_, r := backUpSite(t)
	c, ctx := admintest.Start(t, 1).Admin, t.Context()
	ok(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"127.0.0.1:3261"}}))
	ok(c.CreateVolume(ctx, "other", smallVolume))
	ok(c.ExportNBD(ctx, "other", admin.NBDExportOptions{Name: "db"}))
	plan := ok(r.PlanRestoreAll(ctx, "", false))
	_, err := c.RestoreAll(ctx, plan, admin.RestoreAllOptions{})
	wantError(t, err, admin.Exists, "2 of 3 restores failed")
	for _, volume := range []string{"prod/db", lunVolume} {
		if !slices.ContainsFunc(ok(c.NBDExports(ctx)), func(e views.NBDExport) bool { return e.Volume == volume && len(e.Clients) == 1 }) {
			t.Errorf("every NBD client can open %s", volume)
		}
	}
	if luns := ok(c.Target(ctx, "t")).LUNs; len(luns) > 0 {
		t.Errorf("the open target has %+v", luns)
	}

	check(c.DeleteTarget(ctx, ok(c.PlanDeleteTarget(ctx, "t"))))
	ok(c.UnexportNBD(ctx, "db"))
	ok(c.RestoreAll(ctx, plan, admin.RestoreAllOptions{}))
	if exports, target := ok(c.NBDExports(ctx)), ok(c.Target(ctx, "t")); len(exports) != 1 || len(target.LUNs) != 1 {
		t.Errorf("%+v, %+v", exports, target)
	}
}

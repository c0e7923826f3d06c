package mirror

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup/objects/objectstest"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// failOver hands the primary role to the other site as planned.
func (s *site) failOver(id []byte) {
	s.t.Helper()
	s.must(s.Demote(s.t.Context(), id))
	s.must(s.sync(id))
	s.other.must(s.other.Promote(s.t.Context(), id, false))
}

func (s *site) createVolume(name string, o admin.VolumeOptions, data []byte) {
	s.t.Helper()
	o.Size = mib
	_, err := s.admin.CreateVolume(s.t.Context(), name, o)
	s.must(err)
	s.write(name, 0, data)
}

func (s *site) rename(names ...string) {
	s.t.Helper()
	for pair := range slices.Chunk(names, 2) {
		s.must(s.admin.RenameVolume(s.t.Context(), pair[0], pair[1]))
	}
}

func (s *site) serial(volume string) uuid.UUID {
	conn, err := s.admin.Conn()
	s.must(err)
	f, err := conn.Meta.Lookup(s.t.Context(), &metapb.LookupRequest{Path: "/" + volume})
	s.must(err)
	cluster, err := s.admin.BackupClusterID(s.t.Context())
	s.must(err)
	return f.SerialNumber(uuid.MustParse(cluster))
}

func TestADeletionDoesNotRestartATransfer(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	id := east.followDirectory("m", "vms")
	east.createVolume("vms/a.vol", admin.VolumeOptions{}, blocktest.Bytes(1, mib))
	east.createVolume("vms/b.vol", admin.VolumeOptions{}, blocktest.Bytes(2, 4*kib))
	want := east.tree("vms")
	east.linkLife.Store(512 * kib)
	if east.sync(id) == nil {
		t.Fatal("the transfer was too short to be cut")
	}
	east.linkLife.Store(0)
	first := east.record(id).Unsent[0].Id
	east.removeVolume("vms/b.vol")
	east.must(east.Replicate(t.Context(), id, func(int64, int64) {}))
	west.must(west.Promote(t.Context(), id, true))
	if got := west.tree("vms"); !bytes.Equal(west.record(id).Base.Id, first) || !got.equal(want) {
		t.Errorf("got:%v\nwant:%v", got, want)
	}
}

func TestAFollowedCloneCanBeFlattenedDuringATransfer(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	ctx, id := t.Context(), east.followDirectory("m", "vms")
	east.createVolume("vms/base.vol", admin.VolumeOptions{}, blocktest.Bytes(1, mib))
	_, err := east.admin.Clone(ctx, "vms/base.vol", []string{"vms/linked.vol"}, nil)
	east.must(err)
	east.must(east.sync(id))
	east.write("vms/linked.vol", 4*kib, blocktest.Bytes(2, 256*kib))
	east.linkLife.Store(128 * kib)
	if east.sync(id) == nil {
		t.Fatal("the transfer was too short to be cut")
	}
	east.linkLife.Store(0)
	r, err := admin.InitRepository(ctx, admin.RepositoryOptions{Store: objectstest.NewMemory(), Password: []byte("secret")})
	east.must(err)
	_, err = east.admin.CreateBackups(ctx, r, []string{"vms"}, admin.CreateBackupOptions{})
	east.must(err)
	if made, err := west.admin.CreateBackups(ctx, r, []string{"vms"}, admin.CreateBackupOptions{}); admin.CodeOf(err) != admin.NotFound {
		t.Errorf("the secondary has backed up %+v: %v", made, err)
	}
	_, err = east.admin.Flatten(ctx, "vms/linked.vol", admin.FlattenOptions{})
	east.must(err)
	east.removeVolume("vms/base.vol")
	east.must(east.sync(id))
	west.must(west.Promote(ctx, id, true))
	if got, want := west.tree("vms"), east.tree("vms"); !got.equal(want) {
		t.Errorf("got:%v\nwant:%v", got, want)
	}
}

func TestAFileIsFollowedByItsPathAndADirectoryThroughRenames(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	east.mounted(func(m mount) {
		for _, directory := range []string{"etc", "old"} {
			east.must(m.create(directory, files.New{Kind: files.Folder, Mode: 0o700}))
			m.replace(directory+"/file", blocktest.Bytes(1, 100*kib+1))
		}
	})
	id := east.mirrorPaths("m", true, "etc/file", "old")
	east.must(east.sync(id))
	east.mounted(func(m mount) {
		m.replace("etc/file", []byte("short"))
		east.must(m.rename("old", "new", files.NoReplace))
	})
	east.failOver(id)
	if got := west.tree("."); len(got) != 4 || string(got["etc/file"].data) != "short" || got["etc"].mode != 0o700 ||
		!bytes.Equal(got["new/file"].data, blocktest.Bytes(1, 100*kib+1)) {
		t.Errorf("got:%v", got)
	}
	west.mounted(func(m mount) {
		west.must(m.remove("new/file", files.Regular))
		west.must(m.remove("new", files.Folder))
	})
	if err := west.sync(id); err == nil || !strings.Contains(err.Error(), "/new of mirror m no longer exists") {
		t.Errorf("without its directory: %v", err)
	}
}

func TestAFileCanBeOpenAndClonedWhileItIsMirrored(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	ctx, id, data := t.Context(), east.followDirectory("m", "ct"), blocktest.Bytes(1, 100*kib+1)
	east.mounted(func(m mount) {
		m.replace("ct/log", data)
		m.replace("ct/old", data)
		f, err := m.Open(ctx, m.id("ct/log"))
		east.must(err)
		east.must(errors.Join(f.WriteAt(ctx, data, int64(len(data))), f.Sync(ctx), east.sync(id)))
		_, err = east.admin.CloneMirror(ctx, "m", "drill")
		east.must(errors.Join(err, f.Close(), m.remove("ct/old", files.Regular)))
		east.failOver(id) // the mount still has the lease
	})
	if got, drill := west.tree("ct"), east.tree("drill/ct"); len(got) != 1 || !bytes.Equal(got["log"].data, slices.Concat(data, data)) ||
		!bytes.Equal(drill["log"].data, got["log"].data) || !bytes.Equal(drill["old"].data, data) {
		t.Errorf("got:%v\nthe drill:%v", got, drill)
	}
}

func TestADirectoryCanHaveManyVolumes(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	id := east.followDirectory("m", "vms")
	for i := range 70 {
		_, err := east.admin.CreateVolume(t.Context(), fmt.Sprintf("vms/%d.vol", i), admin.VolumeOptions{Size: 512})
		east.must(err)
	}
	east.failOver(id)
	if m, err := west.admin.Mirror(t.Context(), "m"); err != nil || len(m.Volumes) != 70 || west.uuid("vms/69.vol") != east.uuid("vms/69.vol") {
		t.Errorf("%v, %v", m, err)
	}
}

func TestEachSiteHasItsOwnHostGroupsForAMaskedLUN(t *testing.T) {
	t.Parallel()
	east, west := pair(newSite(t, "east"), newSite(t, "west"))
	ctx, id := t.Context(), east.followDirectory("m", "vms")
	check := func(_ any, err error) { t.Helper(); east.must(err) }
	grant := func(c *admin.Client, group string) {
		check(c.CreateHostGroup(ctx, group, admin.HostGroupOptions{}))
		check(c.SetLUN(ctx, "san", 3, admin.SetLUNOptions{Groups: []string{group}}))
	}
	has := func(c *admin.Client, want string) {
		t.Helper()
		if target, err := c.Target(ctx, "san"); err != nil || !slices.Equal(target.LUNs[0].GroupList(), []string{want}) {
			t.Errorf("%+v, %v; want the groups %s", target, err, want)
		}
	}
	east.createVolume("vms/lun", admin.VolumeOptions{}, blocktest.Bytes(1, 4*kib))
	check(east.admin.CreateTarget(ctx, "san", admin.CreateTargetOptions{Portals: []string{"127.0.0.9"}}))
	check(east.admin.AddLUN(ctx, "san", 3, admin.AddLUNOptions{Volume: "vms/lun"}))
	east.must(east.sync(id))
	for _, groups := range []string{"none", "all"} {
		check(east.admin.SetLUN(ctx, "san", 3, admin.SetLUNOptions{Groups: []string{groups}}))
		east.must(east.sync(id))
		has(west.admin, groups)
	}
	grant(east.admin, "production")
	east.must(east.sync(id))
	has(west.admin, "none")
	grant(west.admin, "recovery")
	east.failOver(id)
	west.failOver(id)
	has(east.admin, "production")
	has(west.admin, "recovery")
}

func TestSettingsAndAccessFollowTheirVolumes(t *testing.T) {
	t.Parallel()
	east, west := pair(newSiteOf(t, "east", 2), newSite(t, "west"))
	ctx, id := t.Context(), east.followDirectory("m", "vms")
	check := func(_ any, err error) { t.Helper(); east.must(err) }
	options := admin.VolumeOptions{Labels: views.Labels{"app": "shop"}, Attributes: attr.Values{"replicas": "2:2", "max-iops": "500"}}
	for _, name := range []string{"vms/exported", "vms/lun", "vms/clash"} {
		east.createVolume(name, options, blocktest.Bytes(1, 4*kib))
	}
	west.createVolume("own", admin.VolumeOptions{}, make([]byte, 512))
	check(west.admin.ExportNBD(ctx, "own", admin.NBDExportOptions{Name: "taken"}))
	check(east.admin.ScheduleSnapshots(ctx, "vms/exported", &views.Schedule{Daily: 3}))
	check(east.admin.ExportNBD(ctx, "vms/exported", admin.NBDExportOptions{Name: "disk", Clients: []string{"192.0.2.7"}}))
	check(east.admin.ExportNBD(ctx, "vms/clash", admin.NBDExportOptions{Name: "taken", Clients: []string{"192.0.2.7"}}))
	check(east.admin.PutCHAPAccount(ctx, "joe", []byte("a long secret"), true))
	check(east.admin.CreateTarget(ctx, "san", admin.CreateTargetOptions{Portals: []string{"127.0.0.9"}, Account: "joe"}))
	check(east.admin.AddLUN(ctx, "san", 3, admin.AddLUNOptions{Volume: "vms/lun"}))
	east.must(east.sync(id))
	east.rename("vms/exported", "vms/renamed")
	check(east.admin.SetTarget(ctx, "san", admin.SetTargetOptions{Initiators: &[]string{"iqn.2000-01.example:a"}}))
	east.must(east.sync(id))

	v, err := west.admin.Volume(ctx, "vms/renamed")
	if err != nil || v.Labels["app"] != "shop" || v.Schedule.Daily != 3 || *v.MaxIOPS != 500 || v.ReplicasNorm != 1 {
		t.Errorf("%+v, %v", v, err)
	}
	target, err := west.admin.Target(ctx, "san")
	if err != nil || target.Registered || target.Account != "joe" || len(target.Initiators) != 1 || len(target.LUNs) != 1 || target.LUNs[0].Number != 3 {
		t.Errorf("%+v, %v", target, err)
	}
	exports, err := west.admin.NBDExports(ctx)
	got := views.Map(exports, func(e views.NBDExport) string { return fmt.Sprint(e.Volume, e.Clients) })
	if want := []string{"vms/renamed[192.0.2.7]", "vms/clash[0.0.0.0]", "own[]"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("exports %v, %v", got, err)
	}
	if m, err := west.admin.Mirror(ctx, "m"); err != nil || m.State != mirrorpb.StateOK || len(m.Warnings) != 1 {
		t.Errorf("%+v, %v", m, err)
	}

	before, err := east.admin.NBDExports(ctx)
	east.must(err)
	east.failOver(id)
	west.failOver(id)
	if after, err := east.admin.NBDExports(ctx); err != nil || fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("a failback has changed the exports from %v to %v, %v", before, after, err)
	}
	if v, err := east.admin.Volume(ctx, "vms/renamed"); err != nil || v.ReplicasNorm != 2 {
		t.Errorf("a failback has changed the replicas: %+v, %v", v, err)
	}
}

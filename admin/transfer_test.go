package admin_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/blockstore"
	"pstorage/meta/metapb"
)

func exportStream(t *testing.T, c *admin.Client, name string, o admin.BackupOptions) *bytes.Buffer {
	var out bytes.Buffer
	check(c.Export(t.Context(), name, &out, o))
	return &out
}

var importSmall = admin.ImportOptions{Attributes: smallVolume.Attributes}

func TestAVolumeIsCopiedWholeAndIncrementally(t *testing.T) {
	_, c := withVolume(t, 1)
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "demo")
	writeBlock(t, c, "demo", 0, 1)
	full := exportStream(t, c, "demo", admin.BackupOptions{Keep: "a"}).Bytes()
	for _, existed := range []bool{false, true} {
		if r := ok(c.Import(ctx, "copy", bytes.NewReader(full), importSmall)); r.Snapshot.At() != "copy@a" || r.Existed != existed {
			t.Errorf("%+v", r)
		}
	}
	writeBlock(t, c, "demo", 1<<20, 2)
	var reached int64
	o := admin.BackupOptions{Since: "a",
		Progress: func(position, _ int64) { reached = position }}
	r := ok(c.ExportToFile(ctx, "demo", file, o))
	increment := ok(os.ReadFile(file))
	if left := ok(c.ListSnapshots(ctx, "demo")); r.Length != int64(len(increment)) || reached <= 1<<20 || len(left) != 1 {
		t.Errorf("%+v, reached %d, snapshots %+v", r, reached, left)
	}
	repository, _ := newRepository(t)
	backUp(t, c, repository, "copy") // its snapshot must not be in the way
	_, err := c.Import(ctx, "copy", bytes.NewReader(increment[:len(increment)-1]), importSmall)
	wantError(t, err, admin.Damaged, "is incomplete")
	ok(c.Import(ctx, "copy", bytes.NewReader(increment), importSmall))
	wantBlock(t, c, "copy", 0, 1)
	wantBlock(t, c, "copy", 1<<20, 2)
}

func TestAnImportDoesNotPassForARestore(t *testing.T) {
	_, c := withVolume(t, 1)
	ctx := t.Context()
	load := func(volume string, export []byte) error {
		return errorOnly(c.Import(ctx, volume, bytes.NewReader(export), importSmall))
	}
	full := exportStream(t, c, "demo", admin.BackupOptions{Keep: "a"}).Bytes()
	writeBlock(t, c, "demo", 0, 2)
	increment := exportStream(t, c, "demo", admin.BackupOptions{Keep: "b", Since: "a"}).Bytes()
	wantError(t, load("demo", full), admin.Exists, "roll back to demo@a")
	for _, export := range [][]byte{full, increment, full, increment} {
		check(load("copy", export))
	}
	ok(c.Rollback(ctx, ok(c.PlanRollback(ctx, "copy@a"))))
	wantError(t, load("copy", increment), admin.Exists, "roll back to copy@b")
}

func TestAReusedSnapshotUUIDIsNotTakenForTheBase(t *testing.T) {
	_, c := withVolume(t, 1)
	ctx, base := t.Context(), admin.SnapshotOptions{Name: "base", UUID: "11111111-2222-3333-4444-555555555555"}
	load := func(volume string, export *bytes.Buffer) error {
		return errorOnly(c.Import(ctx, volume, bytes.NewReader(export.Bytes()), importSmall))
	}
	ok(c.TakeSnapshots(ctx, []string{"demo"}, base))
	check(load("old", exportStream(t, c, "demo@base", admin.BackupOptions{})))
	check(c.DeleteSnapshots(ctx, ok(c.PlanDeleteSnapshots(ctx, "demo@base"))))
	writeBlock(t, c, "demo", 0, 1)
	first := ok(c.TakeSnapshots(ctx, []string{"demo"}, base))[0]
	if repeated := ok(c.TakeSnapshots(ctx, []string{"demo"}, base))[0]; repeated.Contents != first.Contents {
		t.Errorf("a repeated request changed the contents ID from %s to %s", first.Contents, repeated.Contents)
	}
	full := exportStream(t, c, "demo@base", admin.BackupOptions{})
	if first.Origin != "" {
		t.Errorf("the snapshot is shown as an import of %s", first.Origin)
	}
	wantError(t, load("demo", full), admin.Exists, "roll back to demo@base")
	writeBlock(t, c, "demo", 1<<20, 2)
	increment := exportStream(t, c, "demo", admin.BackupOptions{Since: "base"})
	wantError(t, load("old", full), admin.Exists, "the volume already exists")
	wantError(t, load("old", increment), admin.Refused, "is not based on snapshot "+first.Contents)

	ok(c.Rollback(ctx, ok(c.PlanRollback(ctx, "demo@base"))))
	check(load("new", full))
	for _, volume := range []string{"new", "demo"} {
		check(load(volume, increment))
		wantBlock(t, c, volume, 0, 1)
		wantBlock(t, c, volume, 1<<20, 2)
	}
}

func TestAnExportRefusesALargerBase(t *testing.T) {
	_, c := withVolume(t, 1)
	ctx := t.Context()
	small := ok(c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: "small"}))[0]
	ok(c.ResizeVolume(ctx, "demo", 2*small.Size))
	ok(c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: "large"}))
	wantError(t, c.Export(ctx, "demo@small", &bytes.Buffer{}, admin.BackupOptions{Since: "large"}), admin.Refused, "is larger than demo@small")
}

func TestAnNBDExportByUUIDDoesNotFollowTheName(t *testing.T) {
	_, c := withVolume(t, 1)
	s := ok(c.TakeSnapshots(t.Context(), []string{"demo"}, admin.SnapshotOptions{Name: "a"}))[0]
	ctx := t.Context()
	export := func(given, pinned string) {
		t.Helper()
		e := ok(c.ExportNBD(ctx, "demo@"+given, admin.NBDExportOptions{Name: "published"}))
		if e.Snapshot != "a" || e.SnapshotUUID != pinned || e.Source() != "demo@"+given {
			t.Errorf("demo@%s is exported as %+v", given, e)
		}
	}
	export("a", "")
	export(s.UUID, s.UUID)
	check(c.DeleteSnapshots(ctx, ok(c.PlanDeleteSnapshots(ctx, "demo@a"))))
	next := ok(c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: "a"}))[0]
	if e := ok(c.NBDExports(ctx))[0]; e.Snapshot != "a" || e.SnapshotUUID != s.UUID {
		t.Errorf("after the deletion of its snapshot, the export is %+v", e)
	}
	export(next.UUID, next.UUID)
}

func TestAChosenUUIDNamesASnapshotInExportsAndCopies(t *testing.T) {
	_, c := withVolume(t, 1)
	ctx := t.Context()
	take := func(name, id string) views.Snapshot {
		return ok(c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: name, UUID: id}))[0]
	}
	one := take("one", "11111111-2222-3333-4444-555555555555")
	writeBlock(t, c, "demo", 0, 1)
	two := take("two", "66666666-2222-3333-4444-555555555555")
	for _, hop := range []struct{ from, to, since string }{{"demo", "a", one.UUID}, {"demo", "b", one.Contents}, {"a", "c", "one"}, {"a", "d", one.UUID}} {
		first := ok(c.Import(ctx, hop.to, exportStream(t, c, hop.from+"@one", admin.BackupOptions{}), importSmall)).Snapshot
		if first.Name != "one" || first.Origin != one.UUID || first.Contents != one.Contents {
			t.Errorf("%v: imported %+v", hop, first)
		}
		increment := exportStream(t, c, hop.from+"@two", admin.BackupOptions{Since: hop.since}).Bytes()
		if e := ok(admin.CheckExport("", bytes.NewReader(increment))); e.Name != hop.from+"@two" || e.Snapshot != two.UUID || e.Base != one.UUID ||
			e.Contents != two.Contents || e.BaseContents != one.Contents {
			t.Errorf("%v: exported %+v", hop, e)
		}
		wantError(t, errorOnly(c.Import(ctx, hop.to, bytes.NewReader(increment[:len(increment)-1]), importSmall)), admin.Damaged, "truncated")
		if i := ok(c.Volume(ctx, hop.to)).Import; i.Snapshot != two.UUID || i.Base != one.UUID || i.Contents != two.Contents {
			t.Errorf("%v: importing %+v", hop, i)
		}
		ok(c.Import(ctx, hop.to, bytes.NewReader(increment), importSmall))
		wantBlock(t, c, hop.to, 0, 1)
	}
}

// staleMeta answers the first lookup with the position of an import before another host advanced
// it.
type staleMeta struct {
	metapb.MetaClient
	asked atomic.Bool
}

func (m *staleMeta) Lookup(ctx context.Context, r *metapb.LookupRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	f, err := m.MetaClient.Lookup(ctx, r)
	if m.asked.Swap(true) && err == nil {
		f.Incoming.Upto = 1 << 20
	}
	return f, err
}

// Another host may continue the same import until its lease ends. The progress that it has saved
// meanwhile counts: the metadata servers accept no earlier position.
func TestAnImportResumesWhereAnotherHostHasLeftIt(t *testing.T) {
	cluster, c := withVolume(t, 1)
	header := exportStream(t, c, "demo", admin.BackupOptions{}).Bytes()[:512]
	_, err := c.Import(t.Context(), "copy", bytes.NewReader(header), importSmall)
	wantError(t, err, admin.Damaged, "resume at byte 0")
	c = cluster.NewClient(func(conn *admin.Conn) { conn.Meta = &staleMeta{MetaClient: conn.Meta} })
	_, err = c.Import(t.Context(), "copy", bytes.NewReader(header), importSmall)
	wantError(t, err, admin.Damaged, "resume at byte 1048576")
}

func TestSnapshotsOfKilledTransfersGoWithTheNextOne(t *testing.T) {
	_, c := withVolume(t, 1)
	const nobody = 1 << 30 // no process has this id
	host := ok(c.ThisHost()).ID
	by := func(process int, host string) string {
		return fmt.Sprintf("taken by convert, process %d of %s", process, host)
	}
	for _, o := range []admin.SnapshotOptions{
		{Description: by(nobody, host)}, {Description: by(nobody, host), Name: "mine"}, {Description: by(os.Getpid(), host)},
		{Description: by(nobody, host+"2")}, {Description: "taken by export"},
	} {
		ok(c.TakeSnapshots(t.Context(), []string{"demo"}, o))
	}
	var during []string
	o := admin.BackupOptions{
		Progress: func(int64, int64) {
			for _, s := range ok(c.ListSnapshots(t.Context(), "demo")) {
				during = append(during, s.Description)
			}
		}}
	writeBlock(t, c, "demo", 0, 1)
	exportStream(t, c, "demo", o)
	if own := fmt.Sprintf("taken by export, process %d of %s", os.Getpid(), host); len(during) < 5 || during[4] != own {
		t.Errorf("during the export: %q", during)
	}
	if left := ok(c.ListSnapshots(t.Context(), "demo")); len(left) != 4 || left[0].Name != "mine" {
		t.Errorf("%+v", left)
	}
}

func TestAConversionReplacesOneThatWasKilledAndNoOtherImport(t *testing.T) {
	_, c := withVolume(t, 1)
	ctx, disk := t.Context(), filepath.Join(t.TempDir(), "DiskDescriptor.xml")
	o := admin.ConvertOptions{Attributes: smallVolume.Attributes}
	writeBlock(t, c, "demo", 4096, 1)
	check(c.Convert(ctx, "volume:demo", disk, o))
	for name, id := range map[string]string{"/killed": "convert\x0012345678", "/import": "0123456789abcdef"} {
		ok(ok(c.Conn()).Meta.Create(ctx, &metapb.CreateRequest{Path: name, Size: 1 << 20, Incoming: &metapb.Incoming{Snapshot: []byte(id), Size: 1 << 20}}))
	}
	wantError(t, c.Convert(ctx, disk, "volume:import", o), admin.Refused, "is incomplete; resume that import")
	running := ok(c.BlockClient())
	ok(running.Open(ctx, "/killed", blockstore.OpenOptions{Incoming: []byte("convert\x0012345678")}))
	wantError(t, c.Convert(ctx, disk, "volume:killed", o), admin.Refused, "remove the incomplete volume")
	check(running.Close())
	check(c.Convert(ctx, disk, "volume:killed", o))
	wantBlock(t, c, "killed", 4096, 1)
	if left := ok(c.AllSnapshots(ctx)); len(left) != 0 {
		t.Errorf("%+v", left)
	}
}

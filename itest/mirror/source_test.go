package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// source is a directory with base.vol, its snapshot gold, the clone sub/clone.vol, and a file.
type source struct {
	*site
	ctx                     context.Context
	dir, base, clone, image string
}

func newSource(s *site, dir string) source {
	x := source{s, s.t.Context(), dir, dir + "/base.vol", dir + "/sub/clone.vol", dir + "/image"}
	s.must(only(s.admin.CreateDirectory(x.ctx, dir, nil)))
	s.must(only(s.admin.CreateDirectory(x.ctx, dir+"/sub", nil)))
	s.createVolume(x.base, admin.VolumeOptions{}, blocktest.Bytes(1, 8*kib))
	s.must(x.snapshot(x.base, "gold"))
	s.must(only(s.admin.Clone(x.ctx, x.base+"@gold", []string{x.clone}, nil)))
	s.mounted(func(m mount) { m.replace(x.image, blocktest.Bytes(2, 100*kib)) })
	return x
}

func only[T any](_ T, err error) error { return err }

func (x source) snapshot(volume, name string) error {
	return only(x.admin.TakeSnapshots(x.ctx, []string{volume}, admin.SnapshotOptions{Name: name}))
}

func (x source) remove(volume string) error {
	plan, err := x.admin.PlanRemoveVolume(x.ctx, volume)
	if err != nil {
		return err
	}
	return x.admin.RemoveVolume(x.ctx, plan)
}

func (x source) deleteSnapshot(name string) error {
	plan, err := x.admin.PlanDeleteSnapshots(x.ctx, name)
	if err != nil {
		return err
	}
	return x.admin.DeleteSnapshots(x.ctx, plan)
}

func (x source) inMount(f func(mount) error) (err error) {
	x.mounted(func(m mount) { err = f(m) })
	return err
}

func (x source) trashAndRestore(volume string) error {
	x.must(only(x.admin.SetAttributes(x.ctx, x.dir, admin.AttributeOptions{Values: attr.Values{"trash": "1h"}})))
	if err := x.remove(volume); err != nil {
		return err
	}
	plan, err := x.admin.PlanRestoreTrash(x.ctx, volume, admin.RestoreTrashOptions{})
	if err != nil {
		return err
	}
	return only(x.admin.RestoreTrash(x.ctx, plan))
}

// importIncrement changes a copy of the base volume, and imports that change into the original.
func (x source) importIncrement() error {
	var full, increment bytes.Buffer
	other := x.dir + "-copy"
	x.must(x.admin.Export(x.ctx, x.base+"@gold", &full, admin.BackupOptions{}))
	x.must(only(x.admin.Import(x.ctx, other, &full, admin.ImportOptions{})))
	x.write(other, 4*kib, blocktest.Bytes(3, 8*kib))
	x.must(x.snapshot(other, "next"))
	x.must(x.admin.Export(x.ctx, other+"@next", &increment, admin.BackupOptions{Since: "gold"}))
	return only(x.admin.Import(x.ctx, x.base, &increment, admin.ImportOptions{}))
}

// state describes the entries without their UUIDs, and the snapshots of users.
func (x source) state() string {
	t := x.tree(x.dir)
	text := fmt.Sprintf("%v %x", t.names(), digest(t.encode(false)))
	all, err := x.admin.AllSnapshots(x.ctx)
	x.must(err)
	for _, s := range all {
		if strings.HasPrefix(s.Volume, x.dir+"/") && s.Description != metapb.MirrorDescription {
			text += " " + strings.TrimPrefix(s.At(), x.dir)
		}
	}
	return text
}

var sourceOperations = []struct {
	name    string
	refused bool
	run     func(source) error
}{
	{"delete", false, func(x source) error { return x.remove(x.clone) }},
	{"delete-parent", true, func(x source) error { return x.remove(x.base) }},
	{"delete-both", false, func(x source) error { return errors.Join(x.remove(x.clone), x.remove(x.base)) }},
	{"delete-snapshot", false, func(x source) error { return errors.Join(x.remove(x.clone), x.deleteSnapshot(x.base+"@gold")) }},
	{"rmdir", false, func(x source) error {
		return x.inMount(func(m mount) error {
			return errors.Join(m.remove(x.clone, files.Regular), m.remove(x.dir+"/sub", files.Folder), m.remove(x.image, files.Regular))
		})
	}},
	{"trash", false, func(x source) error { return x.trashAndRestore(x.clone) }},
	{"template", false, func(x source) error {
		template := x.dir + "/template.vol"
		return errors.Join(x.admin.RenameVolume(x.ctx, x.clone, template), x.snapshot(template, "base"),
			only(x.admin.ProtectSnapshot(x.ctx, template+"@base", true)), only(x.admin.Clone(x.ctx, template, []string{x.clone}, nil)))
	}},
	{"replace", false, func(x source) error {
		return x.inMount(func(m mount) error {
			m.replace(x.image, []byte("new"))
			return m.rename(x.image, x.clone, files.Replace)
		})
	}},
	{"resize", false, func(x source) error {
		x.mounted(func(m mount) { m.edit(x.clone, 5000, 0, []byte("a")); m.edit(x.image, 0, 0, []byte("b")) })
		return only(x.admin.ResizeVolume(x.ctx, x.base, 2*mib))
	}},
	{"rollback", false, func(x source) error {
		x.write(x.base, 0, blocktest.Bytes(4, 4*kib))
		plan, err := x.admin.PlanRollback(x.ctx, x.base+"@gold")
		x.must(err)
		return only(x.admin.Rollback(x.ctx, plan))
	}},
	{"flatten", false, func(x source) error {
		return errors.Join(only(x.admin.Flatten(x.ctx, x.clone, admin.FlattenOptions{})), x.remove(x.base))
	}},
	{"flatten-task", false, func(x source) error {
		defer x.servers.StartWorker("worker")()
		task, err := x.admin.StartFlatten(x.ctx, x.clone)
		if err == nil {
			x.servers.AwaitTask(task.ID)
		}
		return errors.Join(err, x.remove(x.base))
	}},
	{"import", false, source.importIncrement},
}

// mirrorOf gives a source a mirror that has sent one point, and has taken the next.
func (x source) mirrorOf(paths ...string) []byte {
	id := x.mirrorPaths(x.dir, true, paths...)
	x.must(x.sync(id))
	capture := &mirrorpb.Change_Capture{Capture: &mirrorpb.Change_Empty{}}
	x.must(only(x.real.Change(x.ctx, &mirrorpb.Change{Mirror: id, Revision: x.record(id).Revision, Step: capture})))
	return id
}

// replicated returns what a failover must bring, without directories and retained copies.
func replicated(t tree, named map[string]bool) tree {
	maps.DeleteFunc(t, func(name string, n node) bool {
		return n.kind == files.Folder || strings.Contains(name, ".deleted-") || named != nil && name != "image" && !named[n.uuid]
	})
	return t
}

func TestASourceBehavesAsWithoutItsMirror(t *testing.T) {
	t.Parallel()
	var running errgroup.Group // the operations mostly wait
	running.SetLimit(5)
	for _, op := range sourceOperations {
		running.Go(func() error {
			t.Run(op.name, func(t *testing.T) { compareSources(t, op.run, op.refused) })
			return nil
		})
	}
	_ = running.Wait()
}

// compareSources runs an operation without a mirror, on named volumes, and in a followed directory.
func compareSources(t *testing.T, run func(source) error, refused bool) {
	east, west := pairedSites(t)
	plain, named, followed := newSource(east, "plain"), newSource(east, "named"), newSource(east, "followed")
	err := run(plain)
	if refused != (err != nil) {
		t.Fatalf("without a mirror: %v", err)
	}
	want := fmt.Sprint(admin.CodeOf(err), plain.state())
	compare := func(x source, uuids map[string]bool, paths ...string) {
		id := x.mirrorOf(paths...)
		err := run(x)
		if got := fmt.Sprint(admin.CodeOf(err), x.state()); got != want {
			t.Errorf("%s: %v\n got: %s\nwant: %s", x.dir, err, got, want)
		}
		east.must(east.sync(id))
		sent := replicated(east.tree(x.dir), uuids)
		east.failOver(id)
		if got := replicated(west.tree(x.dir), nil); !got.equal(sent) {
			t.Errorf("%s: the secondary has:%v\nwant:%v", x.dir, got, sent)
		}
	}
	compare(named, map[string]bool{east.uuid(named.base): true, east.uuid(named.clone): true}, named.base, named.clone, named.image)
	compare(followed, nil, followed.dir)
}

func (s *site) warnings() string {
	m, err := s.admin.Mirror(s.t.Context(), "m")
	s.must(err)
	return strings.Join(m.Warnings, "\n")
}

// retained returns the name of the copy that a secondary keeps of a deleted volume.
func (s *site) retained(volume string) string {
	for _, name := range s.tree(".").names() {
		if strings.HasPrefix(name, volume+".deleted-") {
			return name
		}
	}
	s.t.Fatalf("%s has not kept %s", s.name, volume)
	return ""
}

func TestTheSecondaryKeepsADeletedNamedVolume(t *testing.T) {
	t.Parallel()
	for _, failedOver := range []bool{false, true} {
		from, to := pairedSites(t)
		ctx, data := t.Context(), blocktest.Bytes(1, mib)
		from.createVolume("db", admin.VolumeOptions{Attributes: attr.Values{"trash": "1h"}}, data)
		from.must(only(from.admin.ExportNBD(ctx, "db", admin.NBDExportOptions{Clients: []string{"192.0.2.7"}})))
		id, uuid := from.mirrorPaths("m", true, "db"), from.uuid("db")
		if from.must(from.sync(id)); failedOver {
			from.failOver(id)
			from, to = to, from
		}
		from.removeVolume("db")
		from.createVolume("db", admin.VolumeOptions{}, data[:512])
		from.must(from.sync(id))
		kept := to.retained("db")
		if !bytes.Equal(to.read(kept), data) || to.uuid(kept) == uuid || len(to.tree(".")) != 1 {
			t.Errorf("the secondary has:%v", to.tree("."))
		}
		exports, err := to.admin.NBDExports(ctx)
		if got := views.Map(exports, func(e views.NBDExport) string { return fmt.Sprint(e.Volume, e.Clients) }); fmt.Sprint(got) != "["+kept+"[0.0.0.0]]" {
			t.Errorf("the secondary has the exports %v, %v", got, err)
		}
		if !failedOver { // the primary must remember the deletion through a time as secondary
			from.failOver(id)
			to.must(to.sync(id))
			to.failOver(id)
		}
		if here, there := from.warnings(), to.warnings(); !strings.Contains(here, "/db was deleted") ||
			!strings.Contains(here, "new volume /db is not mirrored") || !strings.Contains(there, kept) {
			t.Errorf("the primary reports %q, and the secondary %q", here, there)
		}

		plan, err := from.admin.PlanRestoreTrash(ctx, "db", admin.RestoreTrashOptions{To: "back"})
		from.must(err)
		from.must(only(from.admin.RestoreTrash(ctx, plan)))
		from.failOver(id)
		if !bytes.Equal(to.read("back"), data) || to.uuid("back") != uuid || to.serial("back") == to.serial(kept) {
			t.Errorf("after the restore, the secondary has:%v", to.tree("."))
		}
		if here := from.warnings(); !strings.Contains(here, "new volume /db is not mirrored") {
			t.Errorf("after the failover, the site reports %q", here)
		}
		from.must(only(from.admin.AcceptUnmirrored(ctx, "m")))
		if to.removeVolume(kept); from.warnings()+to.warnings() != "" {
			t.Errorf("the sites still report %q and %q", from.warnings(), to.warnings())
		}
	}
}

func TestAVolumeBelongsToOneMirror(t *testing.T) {
	t.Parallel()
	east, _ := pairedSites(t)
	x := newSource(east, "d")
	east.mirrorPaths("m", true, x.clone)
	followed := east.followDirectory("n", "other")
	for _, name := range []string{x.clone, x.dir, "/"} {
		_, err := east.admin.CreateMirror(x.ctx, "second", "west", []string{name}, admin.MirrorSettings{})
		if text := fmt.Sprint(err); !strings.Contains(text, "already belongs to mirror m") && !strings.Contains(text, "name the directories") {
			t.Errorf("%s: %v", name, err)
		}
	}
	east.rename(x.clone, "other/clone.vol")
	if err := east.sync(followed); !strings.Contains(fmt.Sprint(err), "also belongs to mirror m") {
		t.Errorf("after the rename: %v", err)
	}
}

func TestTheSecondaryLearnsOfARemovedMirror(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	id := east.createMirror("m", mib, "db")
	east.must(errors.Join(east.sync(id), east.Remove(t.Context(), id)))
	west.shows(mirrorpb.StateFailed, "east reports: "+mirrorpb.RemovedError)
}

func TestExportsWithAddressesAndOfSnapshotsSurviveAFailback(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	x := newSource(east, "d")
	export := func(s *site, source, name, address string, clients ...string) {
		s.must(only(s.admin.ExportNBD(x.ctx, source, admin.NBDExportOptions{Name: name, Address: address, Clients: clients})))
	}
	exports := func(s *site) string {
		all, err := s.admin.NBDExports(x.ctx)
		s.must(err)
		return fmt.Sprint(views.Map(all, func(e views.NBDExport) string { return fmt.Sprint(e.Name, "=", e.Address, e.Clients) }))
	}
	export(east, x.clone, "vm", "127.0.0.21", "127.0.0.7")
	export(east, x.base+"@gold", "gold", "")
	id := east.mirrorPaths("m", true, "d")
	east.failOver(id)
	if got, said := exports(west), west.warnings(); got != "[vm=[127.0.0.7]]" ||
		!strings.Contains(said, "vm has the address 127.0.0.21") || !strings.Contains(said, "snapshot d/base.vol@gold is not replicated") {
		t.Errorf("after the failover: %s\n%s", got, said)
	}
	if export(west, x.clone, "vm", "127.0.0.22", "127.0.0.8"); strings.Contains(west.warnings(), "address") {
		t.Errorf("with an address: %s", west.warnings())
	}
	west.failOver(id)
	if got := exports(east); got != "[gold=[] vm=127.0.0.21[127.0.0.8]]" || east.warnings() != "" {
		t.Errorf("after the failback: %s\n%s", got, east.warnings())
	}
}

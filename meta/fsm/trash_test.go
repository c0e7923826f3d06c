package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

func restoring(c *fsmpb.RestoreTrash) *fsmpb.Command {
	c.Guard = "cert:nobody"
	return &fsmpb.Command{Command: &fsmpb.Command_RestoreTrash{RestoreTrash: c}}
}

func purging(ids ...uint64) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_PurgeTrash{PurgeTrash: &fsmpb.PurgeTrash{Ids: ids}}}
}

func trashFor(path string, seconds uint32) *fsmpb.SetAttributes {
	return &fsmpb.SetAttributes{Path: path, Attributes: &fsmpb.Attributes{Trash: seconds}}
}

// drawTrash makes the commands of the trash for TestAllMachinesAreEqual.
func drawTrash(t *rapid.T, path string) any {
	entry := rapid.Uint64Range(1, 3).Draw(t, "entry")
	switch rapid.IntRange(0, 4).Draw(t, "trash command") {
	case 0:
		return purging(entry)
	case 1:
		return restoring(&fsmpb.RestoreTrash{Id: entry})
	case 2:
		return restoring(&fsmpb.RestoreTrash{Id: entry, Path: path, Parents: rapid.Bool().Draw(t, "parents")})
	case 3:
		return trashFor(path, metapb.TrashOff)
	}
	return trashFor("/", 60)
}

func (b *bench) trash(t testing.TB) (all []TrashEntry) {
	t.Helper()
	b.check(t)
	b.inspect(t, func(v *View) {
		v.EachTrashed(0, func(file uint64, n *fsmpb.Node) bool { all = append(all, v.DescribeTrashed(file, n)); return true })
	})
	return all
}

func (b *bench) wantTrash(t testing.TB, want string) {
	t.Helper()
	var got []string
	for _, e := range b.trash(t) {
		got = append(got, fmt.Sprint(e.Node.Trash.Id, " ", e.Path, " ", e.Node.Trash.Reason))
	}
	if strings.Join(got, ", ") != want {
		t.Errorf("trash: %q, want %q", got, want)
	}
}

func (b *bench) restore(t testing.TB, entry uint64, path string) *File {
	t.Helper()
	f := must[*File](t, b, restoring(&fsmpb.RestoreTrash{Id: entry, Path: path}))
	b.check(t)
	return f
}

func (b *bench) remove(t testing.TB, path string) {
	t.Helper()
	must[*File](t, b, &fsmpb.RemoveNode{Path: path, Force: true})
}

func trashed(t testing.TB) (*bench, *File) {
	b, f := snapped(t)
	must[*File](t, b, trashFor("/", 60))
	return b, f
}

func TestAnOpenVolumeSurvivesInTheTrash(t *testing.T) {
	b, f := trashed(t)
	must[*File](t, b, &fsmpb.SetQuota{Path: "/", Limit: 1 << 50})
	b.remove(t, "/v")
	must[*File](t, b, &fsmpb.SetLength{File: f.ID, Epoch: 1, Client: alice, Size: 3 << 30}) // counts in no quota
	b.wantTrash(t, "1 /v DELETED")
	b.refused(t, &fsmpb.Grant{File: f.ID, Epoch: 1, Holder: &fsmpb.Holder{Id: alice}}, ErrNotFound)
	b.refused(t, &fsmpb.CloneNode{Snapshot: snapID(1), Path: "/c"}, ErrUnknownSnapshot)
	b.refused(t, &fsmpb.DeleteSnapshot{Id: snapID(1)}, ErrUnknownSnapshot)
	if n := b.look(t, f.ID).Node; !n.Holder.Revoked || len(b.emptying(t)) > 0 {
		t.Errorf("%v, emptying %v", n, b.emptying(t))
	}
	must[*Granted](t, b, &fsmpb.Grant{File: f.ID, Epoch: 1, Holder: &fsmpb.Holder{Id: []byte(RecoveryClient + "12345678")}})
	for _, path := range []string{"/v", "/v" + DeletedSuffix} {
		must[*File](t, b, &fsmpb.CreateNode{Path: path, Size: 1 << 20})
	}
	b.refused(t, restoring(&fsmpb.RestoreTrash{Id: 1}), ErrExists)
	if got := b.restore(t, 1, "/w"); !bytes.Equal(got.UUID, f.UUID) || got.Counts.Chunks != 1 || b.tree(t, f.ID) != "0<1 1<2*" {
		t.Errorf("%+v, snapshots %s", got, b.tree(t, f.ID))
	}
	b.refused(t, restoring(&fsmpb.RestoreTrash{Id: 1, Path: "/x"}), ErrNotFound)
}

func TestTheTrashKeepsDirectoriesPlacementAndQuotas(t *testing.T) {
	b, _ := trashed(t)
	must[*File](t, b, &fsmpb.CreateNode{Path: "/a", Directory: true})
	must[*File](t, b, &fsmpb.SetQuota{Path: "/a", Limit: 1 << 30})
	must[*File](t, b, &fsmpb.CreateNode{Path: "/a/b", Directory: true, Attributes: &fsmpb.Attributes{Norm: 5, Min: 4}})
	f := must[*File](t, b, &fsmpb.CreateNode{Path: "/a/b/v", Size: 1 << 30})
	b.remove(t, "/a/b/v")
	b.remove(t, "/a/b")
	must[*File](t, b, &fsmpb.CreateNode{Path: "/a/off", Size: 1 << 30, Attributes: &fsmpb.Attributes{Trash: metapb.TrashOff}})
	b.refused(t, restoring(&fsmpb.RestoreTrash{Id: 1}), ErrQuota)
	b.refused(t, restoring(&fsmpb.RestoreTrash{Id: 1, Path: "/missing/v"}), ErrInvalid)
	b.remove(t, "/a/off")
	if b.wantTrash(t, "1 /a/b/v DELETED"); b.trash(t)[0].Directory != "/a" || b.look(t, f.ID).Policy != f.Policy {
		t.Errorf("%+v, %+v", b.trash(t), b.look(t, f.ID).Policy)
	}
	if got := b.restore(t, 1, ""); got.Path != f.Path || got.Policy != f.Policy || got.Node.Own.GetNorm() != 0 {
		t.Errorf("%+v", got)
	}
}

func TestADirectoryGetsItsNumberBackOnlyInItsPlace(t *testing.T) {
	b, _ := trashed(t)
	d, volumes := must[*File](t, b, &fsmpb.CreateNode{Path: "/d", Directory: true}), []string{"/d/a", "/d/b", "/d/c"}
	for _, path := range volumes {
		must[*File](t, b, &fsmpb.CreateNode{Path: path, Size: 1 << 20})
		b.remove(t, path)
	}
	b.remove(t, "/d")
	if f := must[*File](t, b, restoring(&fsmpb.RestoreTrash{Id: 1, Path: "/e/a", Parents: true})); f.Node.Parent == d.ID {
		t.Error("another directory has the number of the deleted one")
	}
	if f := b.restore(t, 2, ""); f.Node.Parent != d.ID {
		t.Errorf("the directory has the number %d instead of %d", f.Node.Parent, d.ID)
	}
	must[*File](t, b, &fsmpb.Rename{Folder: Root, Name: "d", NewFolder: Root, NewName: "renamed"})
	if f := b.restore(t, 3, ""); f.Node.Parent == d.ID || f.Path != "/d/c" {
		t.Errorf("%s was restored into directory %d", f.Path, f.Node.Parent)
	}
}

func TestAUUIDInTheTrashCanBeUsedAgain(t *testing.T) {
	b, _ := trashed(t)
	create := &fsmpb.CreateNode{Path: "/pvc", Size: 1 << 20, Creation: &fsmpb.Creation{Uuid: snapID(9)}}
	old := must[*File](t, b, create)
	b.remove(t, "/pvc")
	if must[*File](t, b, create).ID == old.ID {
		t.Fatal("the volume in the trash was returned")
	}
	b.refused(t, restoring(&fsmpb.RestoreTrash{Id: 1, Path: "/old"}), ErrExists)
	got := must[*File](t, b, restoring(&fsmpb.RestoreTrash{Id: 1, Path: "/old", NewUuid: true}))
	if b.check(t); got.ID != old.ID || bytes.Equal(got.UUID, old.UUID) {
		t.Errorf("%+v", got)
	}
}

func TestACloneInTheTrashOutlivesItsParent(t *testing.T) {
	b, f := trashed(t)
	before := b.nodes() - 1
	b.clone(t, 1, "/c")
	b.refused(t, &fsmpb.RemoveNode{Path: "/v", Force: true}, ErrCloned)
	b.remove(t, "/c")
	b.delete(t, 1)
	must[*File](t, b, trashFor("/v", metapb.TrashOff))
	b.remove(t, "/v")
	b.wantTrash(t, "1 /c DELETED, 2 /v DELETED") // until it is clean
	b.refused(t, purging(2), ErrInUse)
	b.shut(t, f)
	must[[]string](t, b, purging(2))
	if c := b.restore(t, 1, ""); c.Parent.File != f.ID {
		t.Errorf("%+v", c.Parent)
	}
	b.remove(t, "/c")
	if must[[]string](t, b, purging(2, 3)); b.nodes() != before {
		t.Errorf("%d nodes, want %d", b.nodes(), before)
	}
}

func TestKeptSnapshotsOutliveTheTrash(t *testing.T) {
	b, f := trashed(t)
	b.removeDeferred(t, "/v", true)
	b.clone(t, 1, "/c")
	must[[]string](t, b, purging(1))
	if b.wantDeletions(t, "/v@ [/c], 2 kept, 16 MiB"); !slices.Contains(b.emptying(t), f.ID) {
		t.Errorf("emptying %v", b.emptying(t))
	}
}

func TestARollbackCanBeUndone(t *testing.T) {
	b, f := trashed(t)
	now := b.switchTo(t, f, 1)
	if b.wantTrash(t, "1 /v ROLLED_BACK"); b.tree(t, now.ID) != "0<1* 1<2" {
		t.Error(b.tree(t, now.ID))
	}
	b.mergeAll(t)
	b.refused(t, restoring(&fsmpb.RestoreTrash{Id: 1, Volume: &fsmpb.VolumeEpoch{File: now.ID, Epoch: 7}}), ErrConflict)
	back := must[*File](t, b, restoring(&fsmpb.RestoreTrash{Id: 1, Volume: &fsmpb.VolumeEpoch{File: now.ID}}))
	b.wantTrash(t, "2 /v ROLLED_BACK")
	if p := back.Parent; p.File != f.ID || p.Layer != 3 || back.Node.Size != 2<<30 || !bytes.Equal(back.UUID, f.UUID) || b.tree(t, back.ID) != "0<1 1<2*" {
		t.Errorf("%+v, parent %+v, snapshots %s", back, p, b.tree(t, back.ID))
	}
	if other := b.restore(t, 2, "/w"); other.Parent.File != now.ID || bytes.Equal(other.UUID, f.UUID) {
		t.Errorf("%+v", other)
	}
}

func TestARestoredVolumeStaysRestricted(t *testing.T) {
	b, _ := trashed(t)
	exportsOf := func(path string) (all []*fsmpb.Export) {
		b.inspect(t, func(v *View) { all = v.exportsOf(path) })
		return all
	}
	must[*fsmpb.Export](t, b, &fsmpb.SetExport{Export: &fsmpb.Export{Name: "v", Path: "/v", Clients: []string{"10.0.0.1"}}})
	must[*fsmpb.Export](t, b, &fsmpb.SetExport{Export: &fsmpb.Export{Name: "open", Path: "/g"}})
	b.remove(t, "/v")
	if b.restore(t, 1, ""); len(exportsOf("/v")) != 1 {
		t.Error(exportsOf("/v"))
	}
	b.remove(t, "/v")
	b.remove(t, "/g")
	b.refused(t, restoring(&fsmpb.RestoreTrash{Id: 2, Path: "/g"}), ErrInUse)
	if b.restore(t, 2, "/w"); len(exportsOf("/w")) != 1 || !limitsAccess(exportsOf("/w")[0]) {
		t.Error(exportsOf("/w"))
	}
}

func TestAFormerStateGetsTheRestrictionsOfItsDeletedVolume(t *testing.T) {
	for _, seconds := range []uint32{60, metapb.TrashOff} {
		for _, keep := range []bool{false, true} {
			b, f := trashed(t)
			now := b.switchTo(t, f, 1)
			must[*fsmpb.Export](t, b, &fsmpb.SetExport{Export: &fsmpb.Export{Name: "v", Path: "/v", Clients: []string{"10.0.0.1"}}})
			mustDo(t, b, &fsmpb.SetAttachment{File: now.ID, Attachment: &fsmpb.Attachment{Host: "h", State: fsmpb.Attachment_DETACHED}})
			must[*File](t, b, trashFor("/", seconds))
			must[*File](t, b, &fsmpb.RemoveNode{Path: "/v", Deferred: 1, KeepSnapshots: keep})

			w := b.restore(t, 1, "/w")
			b.inspect(t, func(v *View) {
				if !v.hasExport("/w", limitsAccess) || AttachmentOf(w.Node, "h", "").GetState() != fsmpb.Attachment_DETACHED {
					t.Errorf("trash=%d, keep=%t: exports %v, attachments %v", seconds, keep, v.exportsOf("/w"), w.Node.Attachments)
				}
			})
		}
	}
}

func TestAFormerStateGetsTheRestrictionsOfAnUnlinkedFileThatIsStillOpen(t *testing.T) {
	b, f := trashed(t)
	now := b.switchTo(t, f, 1)
	must[*fsmpb.Export](t, b, &fsmpb.SetExport{Export: &fsmpb.Export{Name: "v", Path: "/v", Clients: []string{"10.0.0.1"}}})
	b.open(t, now)
	must[*File](t, b, &fsmpb.RemoveName{Folder: Root, Name: "v", Epoch: now.Node.Epoch + 1, Client: alice})
	b.restore(t, 1, "/w")
	b.inspect(t, func(v *View) {
		if !v.hasExport("/w", limitsAccess) {
			t.Errorf("exports %v", v.exportsOf("/w"))
		}
	})
}

func TestAFileThatIsUnlinkedWhileOpenGoesToTheTrashWhenItIsClosed(t *testing.T) {
	b := filesBench(t)
	dir := b.make(t, Root, "d", true)
	must[*File](t, b, trashFor("/d", 60))
	f := must[*File](t, b, &fsmpb.CreateNode{Path: "/d/f", Size: 1 << 20})
	b.open(t, f)
	must[*File](t, b, &fsmpb.RemoveName{Folder: dir, Name: "f", Epoch: 1, Client: alice})
	b.remove(t, "/d")
	b.wantTrash(t, "")
	b.shut(t, f)
	if b.wantTrash(t, "1 /d/f DELETED"); b.restore(t, 1, "").ID != f.ID {
		t.Error("another file was restored")
	}
}

func TestTheTrashKeepsSmallFilesWithContent(t *testing.T) {
	b := filesBench(t)
	must[*File](t, b, trashFor("/", 60))
	write := func(name, content string) uint64 {
		id := b.make(t, Root, name, false)
		must[*File](t, b, &fsmpb.WriteContent{Id: id, Revision: 1, Content: []byte(content)})
		return id
	}
	for _, name := range []string{"notes", descriptorName} {
		old := write(name, "old")
		write("new", "new")
		must[*File](t, b, &fsmpb.Rename{Folder: Root, Name: "new", NewFolder: Root, NewName: name, Replaced: &fsmpb.RemoveName{Id: old}})
	}
	write("empty", "")
	for _, name := range []string{"empty", descriptorName} {
		must[*File](t, b, &fsmpb.RemoveName{Folder: Root, Name: name})
	}
	b.wantTrash(t, "1 /notes REPLACED, 2 /DiskDescriptor.xml DELETED")
	f := b.restore(t, 1, "/old")
	b.inspect(t, func(v *View) {
		if got := string(v.Content(f.ID)); got != "old" {
			t.Error(got)
		}
	})
}

// trashStep restores or purges a random entry, or turns the trash on or off.
func (l *randomLife) trashStep() {
	all := l.trash(l.t)
	if len(all) == 0 || rapid.IntRange(0, 5).Draw(l.rt, "switch the trash") == 0 {
		must[*File](l.t, l.bench, trashFor(latest(l.rt, l.volumes), rapid.SampledFrom([]uint32{60, metapb.TrashOff}).Draw(l.rt, "seconds")))
		return
	}
	e := latest(l.rt, all)
	c := &fsmpb.RestoreTrash{Id: e.Node.Trash.Id}
	switch kind := rapid.IntRange(0, 2).Draw(l.rt, "trash step"); {
	case kind == 0:
		must[[]string](l.t, l.bench, purging(c.Id))
		return
	case kind == 1 && e.InPlace != 0:
		c.Volume = &fsmpb.VolumeEpoch{File: e.InPlace, Epoch: l.shut(l.t, l.look(l.t, e.InPlace)).Node.Epoch}
	default:
		c.Path = fmt.Sprint("/restored", c.Id)
		l.volumes = append(l.volumes, c.Path)
	}
	if err := l.try(restoring(c)); err != nil {
		l.t.Fatal(err)
	}
}

func TestNoUseOfTheTrashLeavesARecordBehind(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(rt *rapid.T) {
		l := &randomLife{bench: machine(rt, dir, "life"), t: t, rt: rt, volumes: []string{"/v"}}
		defer l.Close()
		l.level(t, Level)
		must[*File](t, l.bench, trashFor("/", 60))
		must[*File](t, l.bench, &fsmpb.CreateNode{Path: "/v", Size: 1 << 30})
		l.descend(false)
		for range rapid.IntRange(1, 3).Draw(rt, "steps") {
			l.step()
			l.trashStep()
		}
		for _, path := range rapid.Permutation(l.volumes).Draw(rt, "removals") {
			l.removeDeferred(t, path, false)
		}
		for _, e := range rapid.Permutation(l.trash(t)).Draw(rt, "purges") {
			must[[]string](t, l.bench, purging(e.Node.Trash.Id))
			l.check(t)
		}
		for _, s := range l.snapshots {
			if _, err := l.do(&fsmpb.DeleteSnapshot{Id: snapID(s), Deferred: 1}); err != nil && !errors.Is(err, ErrUnknownSnapshot) {
				rt.Fatal(err)
			}
		}
		if l.check(t); l.nodes() != 1 {
			rt.Fatalf("%d nodes are left", l.nodes())
		}
		wantSame(t, rt, dir, l.bench)
	})
}

package fsm

import (
	"fmt"
	"slices"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func (b *bench) inspect(t testing.TB, read func(*View)) {
	t.Helper()
	if err := b.View(func(v *View) error { read(v); return nil }); err != nil {
		t.Fatal(err)
	}
}

// deletions describes the pending deletions below a path.
func (b *bench) deletions(t testing.TB, path string) (out []string) {
	t.Helper()
	b.check(t)
	b.inspect(t, func(v *View) {
		for _, d := range v.Deletions(path) {
			out = append(out, fmt.Sprintf("%s@%s %v, %d kept, %d MiB", d.Path, d.Snapshot.GetName(), d.Clones, len(d.Kept), d.Allocated>>20))
		}
	})
	return out
}

func (b *bench) wantDeletions(t testing.TB, want ...string) {
	t.Helper()
	if got := b.deletions(t, ""); !slices.Equal(got, want) {
		t.Errorf("pending: %q, want %q", got, want)
	}
}

func (b *bench) removeDeferred(t testing.TB, path string, keep bool) {
	t.Helper()
	f := b.shut(t, b.at(t, path))
	must[*File](t, b, &fsmpb.RemoveNode{Path: path, Epoch: f.Node.Epoch, Deferred: 1, KeepSnapshots: keep})
	b.check(t)
}

func (b *bench) nodes() int { return len(b.dump()[string(nodesBucket)]) }

func TestADeferredSnapshotGoesWithItsLastClone(t *testing.T) {
	b, f := snapped(t)
	c := b.clone(t, 1, "/c")
	b.clone(t, 1, "/d")
	b.snap(t, c, 3)
	must[*fsmpb.Snapshot](t, b, &fsmpb.ProtectSnapshot{Id: snapID(1), Protected: true})
	b.refused(t, &fsmpb.DeleteSnapshot{Id: snapID(1), Deferred: 1}, ErrProtected)
	must[*fsmpb.Snapshot](t, b, &fsmpb.ProtectSnapshot{Id: snapID(1)})
	must[*fsmpb.Snapshot](t, b, &fsmpb.DeleteSnapshot{Id: snapID(1), Deferred: 1})
	b.wantDeletions(t, "/v@one [/c /d], 0 kept, 16 MiB")
	if got := b.tree(t, f.ID) + ", " + b.tree(t, c.ID); got != "0<2*, 0<3*" {
		t.Error(got)
	}
	b.refused(t, &fsmpb.CloneNode{Snapshot: snapID(1), Path: "/e"}, ErrUnknownSnapshot)
	b.refused(t, &fsmpb.RemoveNode{Path: "/v", Force: true}, ErrCloned)
	must[*File](t, b, &fsmpb.RemoveNode{Path: "/c", Force: true})
	b.refused(t, &fsmpb.Merged{File: f.ID, Layer: 1}, ErrInUse)
	must[*File](t, b, &fsmpb.RemoveNode{Path: "/d"})
	b.wantDeletions(t)
	must[*File](t, b, &fsmpb.Merged{File: f.ID, Layer: 1})
}

func TestDeferredVolumesGoWithTheirLastDescendant(t *testing.T) {
	b, f := snapped(t)
	before := b.nodes() - 1
	b.snap(t, b.clone(t, 1, "/c"), 3)
	d := b.clone(t, 3, "/d")
	b.refused(t, &fsmpb.RemoveNode{Path: "/v", Force: true, Deferred: 1}, ErrUnclean)
	b.switchTo(t, f, 2)
	b.removeDeferred(t, "/v", false)
	b.removeDeferred(t, "/c", false)
	b.wantDeletions(t, "/c@ [/d], 0 kept, 0 MiB", "/v@ [/c (deleted)], 0 kept, 16 MiB")
	b.refused(t, &fsmpb.Grant{File: f.ID, Epoch: 1, Holder: &fsmpb.Holder{Id: alice}}, ErrConflict)
	if got := b.look(t, f.ID); got.Policy != f.Policy || !slices.Contains(b.emptying(t), f.ID) {
		t.Errorf("%+v, emptying %v", got.Policy, b.emptying(t))
	}
	b.mergeAll(t)
	must[*File](t, b, &fsmpb.CreateNode{Path: "/v", Size: 1 << 20})
	b.removeDeferred(t, "/v", false) // nothing depends on this one
	b.open(t, d)
	must[*File](t, b, &fsmpb.Flatten{File: d.ID})
	must[*File](t, b, &fsmpb.Flattened{File: d.ID, Epoch: 1, Client: alice})
	if b.wantDeletions(t); b.nodes() != before+1 {
		t.Errorf("%d nodes, want %d", b.nodes(), before+1)
	}
}

func TestADeferredVolumeLeavesItsDirectoryAndQuota(t *testing.T) {
	b, _, _ := reconciled(t)
	must[*File](t, b, &fsmpb.CreateNode{Path: "/dir", Directory: true, Attributes: &fsmpb.Attributes{Norm: 5, Min: 4}})
	must[*File](t, b, &fsmpb.SetQuota{Path: "/dir", Limit: 1 << 30})
	f := must[*File](t, b, &fsmpb.CreateNode{Path: "/dir/v", Size: 1 << 30})
	b.snap(t, f, 1)
	b.clone(t, 1, "/c")
	b.removeDeferred(t, "/dir/v", false)
	must[*File](t, b, &fsmpb.CreateNode{Path: "/dir/v", Size: 1 << 30})
	must[*File](t, b, &fsmpb.RemoveNode{Path: "/dir/v"})
	if len(b.deletions(t, "/dir")) != 1 || len(b.deletions(t, "/di")) != 0 {
		t.Errorf("%q", b.deletions(t, "/dir"))
	}
	must[*File](t, b, &fsmpb.RemoveNode{Path: "/dir"})
	if got := b.look(t, f.ID).Policy; got != f.Policy || len(b.deletions(t, "/dir")) != 0 {
		t.Errorf("%+v, %q", got, b.deletions(t, "/dir"))
	}
	b.wantDeletions(t, "/dir:v@ [/c], 0 kept, 0 MiB")
}

func TestSnapshotsCanOutliveTheirVolume(t *testing.T) {
	b, f := snapped(t)
	before := b.nodes() - 1
	must[*fsmpb.Snapshot](t, b, &fsmpb.ProtectSnapshot{Id: snapID(2), Protected: true})
	b.refused(t, &fsmpb.RemoveNode{Path: "/v", Epoch: b.shut(t, f).Node.Epoch, Deferred: 1}, ErrProtected)
	b.removeDeferred(t, "/v", true)
	b.clone(t, 1, "/v")
	b.wantDeletions(t, "/v@ [/v], 2 kept, 16 MiB")
	must[*fsmpb.Snapshot](t, b, &fsmpb.ProtectSnapshot{Id: snapID(2)})
	b.delete(t, 2)
	must[*File](t, b, &fsmpb.RemoveNode{Path: "/v"})
	b.wantDeletions(t, "/v@ [], 1 kept, 16 MiB")
	b.delete(t, 1)
	if b.nodes() != before {
		t.Errorf("%d nodes, want %d", b.nodes(), before)
	}
}

func TestDeferralAndCopiesNeedTheirLevel(t *testing.T) {
	b := newBench(t)
	b.level(t, deferralLevel-1)
	for _, c := range []any{&fsmpb.RemoveNode{Deferred: 1}, &fsmpb.RemoveNode{KeepSnapshots: true}, &fsmpb.DeleteSnapshot{Deferred: 1},
		&fsmpb.BeginCopy{}, &fsmpb.EndCopy{}, &fsmpb.Grant{Holder: &fsmpb.Holder{FollowsCopies: true}}} {
		b.refused(t, c, ErrLevel)
	}
}

package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm/fsmpb"
)

func (b *bench) copies(t testing.TB) (list []*Copy) {
	t.Helper()
	b.inspect(t, func(v *View) { list = v.Copies() })
	return list
}

// fill begins a copy unless it has begun, opens and closes its file, and returns the command that
// ends it.
func (b *bench) fill(t testing.TB, c *Copy) *fsmpb.EndCopy {
	t.Helper()
	if c.File == 0 {
		c.File = must[*File](t, b, &fsmpb.BeginCopy{Snapshot: c.Original, Base: c.Base}).ID
	}
	b.open(t, b.look(t, c.File))
	f := b.shut(t, b.look(t, c.File))
	b.check(t)
	return &fsmpb.EndCopy{File: f.ID, Epoch: f.Node.Epoch, Id: append(nodeKey(f.ID), "the copy"...), Abort: c.Spoiled}
}

// consolidate makes all copies that are wanted. No volume may be open.
func (b *bench) consolidate(t testing.TB) {
	t.Helper()
	for range 1000 {
		wanted := b.copies(t)
		if len(wanted) == 0 {
			return
		}
		if _, err := b.do(b.fill(t, wanted[0])); err != nil {
			t.Fatal(err)
		}
		b.check(t)
	}
	t.Fatal("the copies do not end")
}

// rounds takes snapshots from first to last, and rolls back to each.
func (b *bench) rounds(t testing.TB, path string, first, last byte, each func(n byte)) {
	t.Helper()
	for n := first; n <= last; n++ {
		b.snap(t, b.at(t, path), n)
		b.switchTo(t, b.at(t, path), n)
		each(n)
	}
}

// lineageOf returns the paths of the levels below a volume.
func (b *bench) lineageOf(t testing.TB, path string) (paths []string) {
	t.Helper()
	f := b.at(t, path)
	b.inspect(t, func(v *View) {
		for _, s := range v.chain(v.parent(f.Node)) {
			paths = append(paths, v.pathOf(s.File))
		}
	})
	return paths
}

func TestALinkedCloneIsRolledBackWithoutLimit(t *testing.T) {
	effort.Sequential(t)
	for keep, most := range map[bool]int{true: DeepChain, false: minMerged} {
		b, _ := snapped(t)
		b.clone(t, 1, "/c")
		want, previous := "", byte(1)
		b.rounds(t, "/c", 10, 80, func(n byte) {
			if keep {
				want, previous = fmt.Sprintf("%s%d<%d ", want, previous, n), n
			} else {
				b.delete(t, n)
			}
			b.consolidate(t)
			if levels := b.lineageOf(t, "/c"); len(levels) > most || levels[len(levels)-1] != "/v" {
				t.Fatalf("keep %v, round %d: %v", keep, n, levels)
			}
		})
		if got := b.tree(t, b.at(t, "/c").ID); keep && got != want[:len(want)-1]+"*" {
			t.Errorf("the snapshots are %s", got)
		}
		b.refused(t, &fsmpb.DeleteSnapshot{Id: snapID(1)}, ErrCloned)
		must[*File](t, b, &fsmpb.RemoveNode{Path: "/c", Force: true})
		b.delete(t, 1)
	}
}

func TestClonesOfClonesHaveNoLimitAndKeepTheirParent(t *testing.T) {
	effort.Sequential(t)
	b, f := snapped(t)
	b.shut(t, f)
	for n := byte(2); n < 80; n++ {
		path := fmt.Sprint("/c", n)
		c := b.clone(t, n, path)
		b.snap(t, c, n+1)
		b.shut(t, c)
		b.consolidate(t)
		if levels := b.lineageOf(t, path); len(levels) > DeepChain || n > 2 && levels[0] != fmt.Sprint("/c", n-1) {
			t.Fatalf("%s: %v", path, levels)
		}
		b.refused(t, &fsmpb.DeleteSnapshot{Id: snapID(n)}, ErrCloned)
	}
}

// mergeable returns a machine whose volume /c has three levels to merge above /v.
func mergeable(t *testing.T) (*bench, *Copy) {
	b, _ := snapped(t)
	b.clone(t, 1, "/c")
	b.rounds(t, "/c", 10, 12, func(n byte) { b.delete(t, n) })
	wanted := b.copies(t)
	if len(wanted) != 1 || wanted[0].Levels != 3 || !bytes.Equal(wanted[0].Base, snapID(1)) || wanted[0].Urgent() {
		t.Fatalf("%+v", wanted)
	}
	return b, wanted[0]
}

func TestACopyReplacesItsOriginalOnlyWhenThatIsSafe(t *testing.T) {
	b, c := mergeable(t)
	end := b.fill(t, c)
	b.refused(t, &fsmpb.BeginCopy{Snapshot: c.Original, Base: c.Base}, ErrConflict)
	b.open(t, b.look(t, c.File))
	b.refused(t, end, ErrConflict)
	b.shut(t, b.look(t, c.File))
	b.refused(t, end, ErrConflict)
	end = b.fill(t, c)
	f := b.at(t, "/c")
	b.open(t, f)
	b.refused(t, end, ErrOldHolder)
	must[*Granted](t, b, &fsmpb.Grant{File: f.ID, Epoch: 1, Holder: &fsmpb.Holder{Id: alice, FollowsCopies: true}})
	if _, err := b.do(end); err != nil {
		t.Fatal(err)
	}
	b.check(t)
	b.refused(t, &fsmpb.EndCopy{File: c.File, Abort: true}, ErrNotFound)
	b.refused(t, &fsmpb.Grant{File: c.File, Epoch: end.Epoch, Holder: &fsmpb.Holder{Id: alice}}, ErrConflict)
	if got := b.files(t, "/c"); !slices.Equal(got, []uint64{c.File, f.ID}) {
		t.Errorf("files %v", got)
	}
}

func TestAnUnfinishedCopyGoesWithTheLastChildOfItsOriginal(t *testing.T) {
	b, c := mergeable(t)
	b.fill(t, c)
	f := b.at(t, "/c")
	b.open(t, f)
	must[*File](t, b, &fsmpb.Flatten{File: f.ID})
	must[*File](t, b, &fsmpb.Flattened{File: f.ID, Epoch: 1, Client: alice})
	if b.check(t); !slices.Equal(b.files(t, "/c"), []uint64{f.ID}) {
		t.Errorf("files %v", b.files(t, "/c"))
	}
}

func TestACopyHasNoBaseThatATruncationHides(t *testing.T) {
	level := func(n byte, size uint64) *fsmpb.Snapshot { return &fsmpb.Snapshot{Id: snapID(n), Size: size} }
	for middle, want := range map[uint64]int{99: 0, 100: 2, 300: 2} {
		if got := replaced([]*fsmpb.Snapshot{level(3, 200), level(2, middle), level(1, 100)}, snapID(1)); got != want {
			t.Errorf("with a level of %d bytes, %d levels are replaced, want %d", middle, got, want)
		}
	}
}

// randomLife runs operations with deferral, while copies begin and end at any time.
type randomLife struct {
	*bench
	t         testing.TB
	rt        *rapid.T
	volumes   []string
	snapshots []byte
	next      byte
}

// latest prefers the last item, so that chains grow long.
func latest[T any](rt *rapid.T, items []T) T {
	return items[len(items)-1-rapid.IntRange(0, len(items)-1).Draw(rt, "age")*rapid.IntRange(0, 1).Draw(rt, "old")]
}

// try runs a command that may have to wait for copies.
func (l *randomLife) try(c any) error {
	_, err := l.do(c)
	if errors.Is(err, ErrTooDeep) {
		l.consolidate(l.t)
		_, err = l.do(c)
	}
	return err
}

func (l *randomLife) step() {
	t, path := l.t, latest(l.rt, l.volumes)
	switch kind := rapid.SampledFrom([]string{"roll", "roll", "clone", "clone", "delete", "remove", "begin", "end", "merge"}).Draw(l.rt, "step"); kind {
	case "roll", "clone":
		for range rapid.IntRange(1, 6).Draw(l.rt, "times") {
			l.descend(kind == "clone")
		}
	case "delete":
		s := rapid.SampledFrom(l.snapshots).Draw(l.rt, "snapshot")
		if _, err := l.do(&fsmpb.DeleteSnapshot{Id: snapID(s), Deferred: 1}); err != nil && !errors.Is(err, ErrUnknownSnapshot) {
			t.Fatal(err)
		}
	case "remove":
		if len(l.volumes) > 1 {
			l.removeDeferred(t, path, rapid.Bool().Draw(l.rt, "keep"))
			l.volumes = slices.DeleteFunc(l.volumes, func(p string) bool { return p == path })
		}
	case "begin", "end":
		if wanted := l.copies(t); len(wanted) > 0 {
			if end := l.fill(t, latest(l.rt, wanted)); kind == "end" {
				if _, err := l.do(end); err != nil {
					t.Fatal(err)
				}
			}
		}
	case "merge":
		l.mergeAll(t)
	}
	l.check(t)
}

// descend takes a snapshot, and clones it or rolls back to it.
func (l *randomLife) descend(clone bool) {
	l.next++
	f := l.at(l.t, latest(l.rt, l.volumes))
	l.snap(l.t, f, l.next)
	f, l.snapshots = l.shut(l.t, f), append(l.snapshots, l.next)
	var c any = &fsmpb.SwitchSnapshot{Id: snapID(l.next), File: f.ID, Epoch: f.Node.Epoch}
	if path := fmt.Sprint("/c", l.next); clone {
		c, l.volumes = &fsmpb.CloneNode{Snapshot: snapID(l.next), Path: path}, append(l.volumes, path)
	}
	if err := l.try(c); err != nil {
		l.t.Fatal(err)
	}
}

func TestNoOrderOfDeletionsAndCopiesLeavesARecordBehind(t *testing.T) {
	effort.Sequential(t)
	dir := t.TempDir()
	rapid.Check(t, func(rt *rapid.T) {
		l := &randomLife{bench: machine(rt, dir, "life"), t: t, rt: rt, volumes: []string{"/v"}}
		defer l.Close()
		l.level(t, Level)
		must[*File](t, l.bench, &fsmpb.CreateNode{Path: "/v", Size: 1 << 30})
		l.descend(false)
		for range rapid.IntRange(1, 25).Draw(rt, "steps") {
			l.step()
		}
		for _, path := range rapid.Permutation(l.volumes).Draw(rt, "removals") {
			l.removeDeferred(t, path, false)
		}
		for _, s := range rapid.Permutation(l.snapshots).Draw(rt, "deletions") {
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

package blockstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

// merged makes all servers answer that layers were merged.
func (k *cluster) merged(gone ...uint32) {
	for _, s := range k.servers {
		s.set(func() {
			s.fail = func(w *wire.Call) wire.Status {
				alone := w.Op == wire.OpTableLayer && slices.Contains(gone, w.Layer-uint32(w.Epoch)-1)
				if w.Flags&wire.FlagFrozen != 0 && (alone || slices.Contains(gone, w.Layer)) {
					return wire.NoLayer
				}
				return wire.OK
			}
		})
	}
}

// changedScene returns a volume with three snapshots. Block 0 is written before each of them, other
// blocks once, and another chunk only after the first snapshot. Block 5 is discarded after it.
func changedScene(t *testing.T, k *cluster) (v *Volume, all [3]*Snapshot) {
	v = k.open(t, OpenOptions{})
	steps := [3]func() error{
		func() error { return errors.Join(write(v, 0, 1), write(v, block.Size, 2), write(v, 5*block.Size, 3)) },
		func() error {
			trim := blocktest.Zero(block.Discard, 5*block.Size, block.Size)
			blocktest.Do(v, trim)
			return errors.Join(trim.Err, write(v, 0, 4), write(v, 3*testChunk+2*block.Size, 5))
		},
		func() error { return errors.Join(write(v, 0, 6), write(v, 2*block.Size, 7)) },
	}
	for i, step := range steps {
		if err := step(); err != nil {
			t.Fatal(err)
		}
		layer, err := k.meta.take(fmt.Sprint("snapshot ", i))
		if err != nil {
			t.Fatal(err)
		}
		all[i] = k.openSnapshot(t, layer)
	}
	if err := write(v, 7*block.Size, 8); err != nil {
		t.Fatal(err)
	}
	return v, all
}

func (k *cluster) endScene(v *Volume, all [3]*Snapshot) {
	for _, s := range all[1:] {
		_ = s.Close()
		_ = s.c.Close()
	}
	k.endAll(v, all[0])
}

// is returns a block.Change.
func is(offset, length int64, changed, zero bool) block.Change {
	return block.Change{Offset: offset, Length: length, Changed: changed, Zero: zero}
}

func TestChangesBetweenSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(4, testSize, 3, 1)
		v, s := changedScene(t, k)
		defer k.endScene(v, s)
		const b, far = block.Size, 3*testChunk + 2*block.Size
		second := []block.Change{is(0, b, true, false), is(b, 4*b, false, false), is(5*b, b, true, true), is(6*b, far-6*b, false, false), is(far, b, true, false),
			is(far+b, testSize-far-b, false, false)}
		for _, c := range []struct {
			newer, older   int
			offset, length int64
			limit          int
			want           []block.Change
		}{
			{1, 0, 0, testSize, 99, second},
			{1, 0, 0, 2 * testSize, 99, second},
			{1, 0, 0, testSize, 3, second[:3]},
			{1, 0, b + 512, 1024, 9, []block.Change{is(b+512, 1024, false, false)}},
			{1, 0, far + 512, b, 9, []block.Change{is(far+512, b-512, true, false), is(far+b, 512, false, false)}},
			{2, 1, 0, 4 * b, 9, []block.Change{is(0, b, true, false), is(b, b, false, false), is(2*b, b, true, false), is(3*b, b, false, false)}},
			{2, 0, 0, 7 * b, 9, []block.Change{is(0, b, true, false), is(b, b, false, false), is(2*b, b, true, false),
				is(3*b, 2*b, false, false), is(5*b, b, true, true), is(6*b, b, false, false)}},
		} {
			got, err := s[c.newer].Changed(context.Background(), s[c.older], c.offset, c.length, c.limit)
			if err != nil || !slices.Equal(got, c.want) {
				t.Errorf("%+v:\n%v, %v", c, got, err)
			}
		}
		k.servers[0].kill(false) // another replica can answer
		if got, err := s[1].Changed(context.Background(), s[0], 0, testSize, 99); err != nil || !slices.Equal(got, second) {
			t.Errorf("with a server down: %v, %v", got, err)
		}
	})
}

func TestChangesAreToldOfTheSameVolumeOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 1)
		v, s := changedScene(t, k)
		defer k.endScene(v, s)
		other := &Snapshot{file: s[0].file + 1, layer: s[0].layer, name: "other@one"}
		for _, since := range []*Snapshot{other, s[1], s[2]} {
			if got, err := s[1].Changed(context.Background(), since, 0, testSize, 9); !errors.Is(err, ErrNotComparable) {
				t.Errorf("since %s: %v, %v", since.name, got, err)
			}
		}
		for _, r := range [][3]int64{{-1, 1, 1}, {0, 0, 1}, {testSize, 1, 1}, {0, 1, 0}} {
			if got, err := s[1].Changed(context.Background(), s[0], r[0], r[1], int(r[2])); !errors.Is(err, block.ErrRange) {
				t.Errorf("%v: %v, %v", r, got, err)
			}
		}
	})
}

// Volumes are mostly larger than their data. Reporting no change where there are no chunks must not
// take time for each block.
func TestChangesAreNotLookedForWhereNothingWasWritten(t *testing.T) {
	older, newer := &Snapshot{file: 1, layer: 1}, &Snapshot{file: 1, layer: 2, size: 1000 * compareSpan, shift: 26, ctx: context.Background()}
	allocations := testing.AllocsPerRun(1, func() {
		got, err := newer.Changed(context.Background(), older, 0, newer.size, 9)
		if want := []block.Change{is(0, newer.size, false, false)}; err != nil || !slices.Equal(got, want) {
			t.Errorf("%v, %v, want %v", got, err, want)
		}
	})
	if allocations > 100 {
		t.Errorf("%.0f allocations for 1000 spans", allocations)
	}
}

// The error says which of the two snapshots was deleted, so that the caller can use the other one
// with a third.
func TestChangesNameTheSnapshotThatWasDeleted(t *testing.T) {
	for name, gone := range map[string]int{"the older": 0, "the newer": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newCluster(3, testSize, 3, 1)
				v, s := changedScene(t, k)
				defer k.endScene(v, s)
				k.merged(s[gone].layer)
				for range 2 {
					got, err := s[1].Changed(context.Background(), s[0], 0, testSize, 9)
					if !errors.Is(err, ErrSnapshotDeleted) || !s[gone].Deleted() || s[1-gone].Deleted() {
						t.Errorf("%v, %v: deleted %v, %v", got, err, s[0].Deleted(), s[1].Deleted())
					}
				}
			})
		})
	}
}

func TestChangesThatNobodyTellsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 1)
		v, s := changedScene(t, k)
		defer k.endScene(v, s)
		k.fails(wire.BadRequest) // a chunk server of an older version
		begin := time.Now()
		if _, err := s[1].Changed(context.Background(), s[0], 0, testSize, 9); err == nil || time.Since(begin) > snapshotWait+slowDeadline {
			t.Errorf("after %v: %v", time.Since(begin), err)
		}
	})
}

// A volume that was switched to an older snapshot differs from a newer snapshot by everything
// written after the older one, before and after the switch.
func TestChangesSinceAnotherStateOfTheVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tree, k := newTree(3)
		c := k.client(t)
		defer c.Close()
		const b = block.Size
		tree.create("/v", testSize, testChunk, nil)
		var saved []*fakeSnapshot
		change := func(do func(*Volume) error) {
			v, err := c.Open(context.Background(), "/v", OpenOptions{})
			if err == nil {
				err = do(v)
			}
			s, taken := tree.take("/v")
			if err := errors.Join(err, taken, v.Close()); err != nil {
				t.Fatal(err)
			}
			saved = append(saved, s)
		}
		change(func(v *Volume) error { return errors.Join(write(v, 0, 1), write(v, b, 2)) })
		change(func(v *Volume) error { return errors.Join(write(v, b, 3), write(v, 5*b, 4), write(v, testChunk, 5)) })
		tree.create("/v", 0, testChunk, saved[0])
		change(func(v *Volume) error { return write(v, 3*b, 6) })
		tree.create("/v", 0, testChunk, saved[1])
		change(func(v *Volume) error { return write(v, 5*b, 7) })
		var s []*Snapshot
		for _, f := range saved {
			o, err := c.OpenSnapshot(context.Background(), "/v", fmt.Sprintf("%x", f.id))
			if err != nil {
				t.Fatal(err)
			}
			defer o.Close()
			s = append(s, o)
		}
		for _, x := range []struct {
			newer, older int
			want         []block.Change
		}{
			{2, 0, []block.Change{is(0, 3*b, false, false), is(3*b, b, true, false), is(4*b, testSize-4*b, false, false)}},
			{2, 1, []block.Change{is(0, b, false, false), is(b, b, true, false), is(2*b, b, false, false),
				is(3*b, b, true, false), is(4*b, b, false, false), is(5*b, b, true, true),
				is(6*b, testChunk-6*b, false, false), is(testChunk, b, true, true), is(testChunk+b, testSize-testChunk-b, false, false)}},
			{3, 1, []block.Change{is(0, 5*b, false, false), is(5*b, b, true, false), is(6*b, testSize-6*b, false, false)}},
			{3, 2, []block.Change{is(0, b, false, false), is(b, b, true, false), is(2*b, b, false, false),
				is(3*b, b, true, true), is(4*b, b, false, false), is(5*b, b, true, false),
				is(6*b, testChunk-6*b, false, false), is(testChunk, b, true, false), is(testChunk+b, testSize-testChunk-b, false, false)}},
		} {
			if got, err := s[x.newer].Changed(context.Background(), s[x.older], 0, testSize, 99); err != nil || !slices.Equal(got, x.want) {
				t.Errorf("%d since %d:\n%v, %v, want\n%v", x.newer, x.older, got, err, x.want)
			}
			if _, err := s[x.older].Changed(context.Background(), s[x.newer], 0, testSize, 99); !errors.Is(err, ErrNotComparable) {
				t.Errorf("%d since %d, which is newer: %v", x.older, x.newer, err)
			}
		}
	})
}

// States of a volume may end within blocks. Each such block is data and then a hole in the next
// state, so that there are more extents than blocks.
func TestChangesWhereStatesEndWithinBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tree, k := newTree(3)
		c := k.client(t)
		defer c.Close()
		const b = block.Size
		var last *fakeSnapshot
		change := func(requests ...*block.Request) {
			v, err := c.Open(context.Background(), "/v", OpenOptions{})
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range requests {
				blocktest.Must(t, v, r)
			}
			if last, err = tree.take("/v"); errors.Join(err, v.Close()) != nil {
				t.Fatal(err)
			}
		}
		open := func() *Snapshot {
			s, err := c.OpenSnapshot(context.Background(), "/v", fmt.Sprintf("%x", last.id))
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		grow := func(size int64) {
			if _, err := tree.Resize(context.Background(), &metapb.ResizeRequest{Path: "/v", Size: uint64(size)}); err != nil {
				t.Fatal(err)
			}
		}
		tree.create("/v", 512, testChunk, nil)
		change(blocktest.Write(0, blocktest.Bytes(1, 512)))
		tree.create("/v", 0, testChunk, last)
		grow(b + 512)
		change(blocktest.Write(b, blocktest.Bytes(2, 512)))
		tree.create("/v", 0, testChunk, last)
		grow(3 * b)
		change(blocktest.Write(2*b, blocktest.Bytes(3, b)))
		base := last
		change(&block.Request{Op: block.Discard, Offset: 2 * b, Length: b})
		older := open()
		defer older.Close()
		tree.create("/v", 0, testChunk, base)
		change()
		newer := open()
		defer newer.Close()
		want := []block.Change{is(0, 2*b, false, false), is(2*b, b, true, false)}
		if got, err := newer.Changed(context.Background(), older, 0, 3*b, 99); err != nil || !slices.Equal(got, want) {
			t.Errorf("%v, %v, want %v", got, err, want)
		}
	})
}

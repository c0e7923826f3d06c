package fsm

import (
	"slices"
	"testing"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/scrubpb"
)

func (b *bench) wantTorn(t *testing.T, when string, want ...uint64) {
	t.Helper()
	b.inspect(t, func(v *View) {
		if got := v.LostWrites().Torn(); !slices.Equal(got, want) {
			t.Errorf("%s, %v have torn blocks; want %v", when, got, want)
		}
	})
}

func TestOnlyClonesOfLaterSnapshotsInheritTornBlocks(t *testing.T) {
	b, f := snapped(t)
	b.level(t, Level)
	torn := &scrubpb.LossChange{Torn: []uint64{f.ID}}
	mustDo(t, b, torn)
	b.snap(t, f, 3)
	mustDo(t, b, torn)
	b.clone(t, 2, "/earlier")
	later := b.clone(t, 3, "/later")
	b.wantTorn(t, "after cloning", f.ID, later.ID)
	mustDo(t, b, &scrubpb.LossChange{Acknowledge: []uint64{f.ID}})
	b.wantTorn(t, "after the parent's acknowledgment", later.ID)
}

func TestTornBlocksOutlastTheMergingOfLevels(t *testing.T) {
	b, c := mergeable(t)
	b.level(t, Level)
	mustDo(t, b, &scrubpb.LossChange{Torn: b.files(t, "/c")[:1]})
	mustDo(t, b, b.fill(t, c))
	volume := b.at(t, "/c").ID
	b.wantTorn(t, "after the copy", volume)
	mustDo(t, b, &scrubpb.LossChange{Acknowledge: []uint64{volume}})
	b.wantTorn(t, "after the acknowledgment")
}

func TestACopyWithTornBlocksNeverReplacesItsOriginal(t *testing.T) {
	b, c := mergeable(t)
	b.level(t, Level)
	end := b.fill(t, c)
	mustDo(t, b, &scrubpb.LossChange{Torn: []uint64{c.File}})
	b.wantTorn(t, "while nothing reads the copy")
	mustDo(t, b, &scrubpb.LossChange{Acknowledge: []uint64{b.at(t, "/c").ID}})
	b.refused(t, end, ErrConflict)
	if !b.copies(t)[0].Spoiled {
		t.Error("the copy is not abandoned")
	}
	mustDo(t, b, &fsmpb.EndCopy{File: c.File, Abort: true})
}

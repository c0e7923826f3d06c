package fsm

import (
	"slices"
	"strings"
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

func TestATornBlocksWarningEndsOnlyIfAllItsBlocksAreKnownAndRewritten(t *testing.T) {
	for name, c := range map[string]struct {
		steps string // k: keeping, d: described, t: torn without a description; then the chunk
		ends  bool
	}{
		"two chunks":                    {"k0 k1 d1 d0", true},
		"one chunk twice":               {"k0 d0 k0 d0", true},
		"a clearing is running":         {"k0 d0 k1", false},
		"a clearing has not reported":   {"k0 k0 d0", false},
		"an earlier warning is unknown": {"t0 k0 d0", false},
		"a later warning is unknown":    {"k0 d0 t0", false},
	} {
		b, f := snapped(t)
		b.level(t, Level)
		for step := range strings.FieldsSeq(c.steps) {
			chunk := &scrubpb.Chunk{File: f.ID, Index: uint32(step[1] - '0')}
			mustDo(t, b, map[byte]*scrubpb.LossChange{'k': {Keeping: chunk}, 't': {Torn: []uint64{f.ID}},
				'd': {Kept: &scrubpb.KeptBlocks{Chunk: chunk, Blocks: []*scrubpb.KeptBlock{{Layer: 1}}}}}[step[0]])
		}
		for range 2 {
			var r *scrubpb.KeptBlocks
			if b.inspect(t, func(v *View) { r = v.LostWrites().Kept().First(f.ID) }); r != nil {
				mustDo(t, b, &scrubpb.LossChange{Rewritten: &scrubpb.KeptBlocks{Chunk: r.Chunk, Revision: r.Revision - 1}})
				b.wantTorn(t, name+", after an outdated check", f.ID)
				mustDo(t, b, &scrubpb.LossChange{Rewritten: r})
			}
		}
		if c.ends {
			b.wantTorn(t, name)
		} else {
			b.wantTorn(t, name, f.ID)
		}
	}
}

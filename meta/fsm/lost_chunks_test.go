package fsm

import (
	"testing"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/scrubpb"
)

func givesUp(f *File, index uint32) *fsmpb.Alter {
	return &fsmpb.Alter{Files: []*fsmpb.FileChanges{{File: f.ID, Changes: []*fsmpb.Change{{Index: index, Version: 1, LostBlocks: 7}}}}}
}

func (b *bench) wantLostChunks(t *testing.T, when string, want int) (all []*scrubpb.LostChunk) {
	t.Helper()
	if err := b.View(func(v *View) error { all = v.LostChunks().All(); return nil }); err != nil || len(all) != want {
		t.Fatalf("%s: %v, %v; want %d records", when, all, err, want)
	}
	return all
}

func TestALossFromBeforeTheUpgradeMayBeInAnyChunk(t *testing.T) {
	b, f := opened(t, 3, 3)
	b.level(t, lossLevel-1)
	mustDo(t, b, givesUp(f, 1))
	b.wantLostChunks(t, "before the upgrade", 3)
	wants(t, b, &scrubpb.LossChange{Acknowledge: []uint64{f.ID}}, ErrLevel)
	mustDo(t, b, &fsmpb.SetMember{Id: "1", Address: "a:1", Level: lossLevel})
	mustDo(t, b, &fsmpb.RaiseLevel{Level: lossLevel})
	mustDo(t, b, &scrubpb.LossChange{Remove: b.wantLostChunks(t, "after the upgrade", 3)})
	b.wantLostChunks(t, "after the count", 0)
}

func TestAChunkThatRecoveredMetadataMissedIsSearched(t *testing.T) {
	b, f := opened(t, 3, 3)
	b.level(t, Level)
	change(t, b, &fsmpb.FileChanges{File: f.ID, Changes: []*fsmpb.Change{{Version: 1, Found: []uint32{firstServer}, FoundVersion: 2}}})
	if r := b.wantLostChunks(t, "after the recovery", 1)[0]; len(r.Readers) > 0 {
		t.Errorf("a loss is reported without evidence: %v", r)
	}
}

func TestAnOutdatedCountCannotClearALoss(t *testing.T) {
	b, f := opened(t, 3, 3)
	b.level(t, Level)
	mustDo(t, b, givesUp(f, 1))
	counted := b.wantLostChunks(t, "after one loss", 1)
	counted[0].Readers = nil
	mustDo(t, b, givesUp(f, 1))
	mustDo(t, b, &scrubpb.LossChange{Update: counted, Remove: counted})
	if r := b.wantLostChunks(t, "after the outdated count", 1)[0]; len(r.Readers) == 0 {
		t.Errorf("no volume is reported: %v", r)
	}
	mustDo(t, b, &fsmpb.RemoveNode{Path: f.Path, Force: true})
	b.wantLostChunks(t, "without the file", 0)
}

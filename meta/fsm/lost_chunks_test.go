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

func TestAllChunksAreSearchedAfterAnUpgradeAndAfterARecovery(t *testing.T) {
	b, f := opened(t, 3, 3)
	b.level(t, lossLevel-1)
	mustDo(t, b, &fsmpb.SetMember{Id: "1", Address: "a:1", Level: lossLevel})
	for i, step := range []struct {
		command any
		next    ChunkKey
		running bool
	}{
		{&fsmpb.Recovered{Id: 1}, ChunkKey{}, false}, // an older member would not start it
		{&fsmpb.RaiseLevel{Level: lossLevel}, ChunkKey{}, true},
		{&scrubpb.LossChange{Searched: &scrubpb.LossChange_Search{Next: &scrubpb.Chunk{File: f.ID, Index: 2}}}, ChunkKey{f.ID, 2}, true},
		{&scrubpb.LossChange{Searched: &scrubpb.LossChange_Search{}}, ChunkKey{}, false},
		{&fsmpb.Recovered{Id: 1}, ChunkKey{}, true},
	} {
		mustDo(t, b, step.command)
		b.inspect(t, func(v *View) {
			if next, running := v.LostChunks().Search(); next != step.next || running != step.running {
				t.Errorf("step %d: the search is at %v, running %v", i, next, running)
			}
		})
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

package fsm

import (
	"errors"
	"testing"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/scrubpb"
)

func TestLevelsWithDivergedBlocksAreNeitherCopiedNorFlattened(t *testing.T) {
	b, c := mergeable(t)
	b.level(t, scrubLevel)
	var level *fsmpb.Snapshot
	check := func() error {
		return b.View(func(v *View) error {
			level = v.snapshot(c.Original)
			return v.CheckUndiverged(c)
		})
	}
	if err := check(); err != nil {
		t.Fatal(err)
	}
	mustDo(t, b, &fsmpb.CreateServer{Host: "h"})
	found := &fsmpb.Change{Found: []uint32{firstServer}, FoundVersion: 2}
	mustDo(t, b, &fsmpb.Alter{Files: []*fsmpb.FileChanges{{File: level.File, Changes: []*fsmpb.Change{found}}}})
	d := &scrubpb.Divergence{Chunk: &scrubpb.Chunk{File: level.File}, Blocks: []*scrubpb.Divergence_Block{{Layer: level.Layer}}}
	mustDo(t, b, &scrubpb.SetDivergence{Divergence: d})
	if err := check(); !errors.Is(err, ErrDiverged) {
		t.Errorf("the copy: %v", err)
	}
	clone := b.at(t, "/c")
	b.refused(t, &fsmpb.Flatten{File: clone.ID}, ErrDiverged)

	d.Blocks = nil
	mustDo(t, b, &scrubpb.SetDivergence{Divergence: d, DataChanged: true})
	if now := b.at(t, "/c").DataGeneration; check() != nil || now != clone.DataGeneration+1 {
		t.Errorf("after the repair: %v, generation %d after %d", check(), now, clone.DataGeneration)
	}
}

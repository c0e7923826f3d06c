package fsm

import (
	"errors"
	"testing"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/packpb"
	"pstorage/meta/scrubpb"
)

func encodes(path, encoding string) *fsmpb.SetAttributes {
	return &fsmpb.SetAttributes{Path: path, Attributes: &fsmpb.Attributes{Encoding: encoding}}
}

func (b packBench) wantReplicas(want uint32) {
	b.t.Helper()
	b.inspect(b.t, func(v *View) {
		if got := v.Policy(b.file, v.Node(b.file)).Norm; got != want {
			b.t.Errorf("%d replicas, want %d", got, want)
		}
	})
}

func (b packBench) moveToTrash() {
	b.apply(trashFor("/", 60), nil)
	if err := b.change(func(tx *txn) { tx.moveToTrash(b.file, &fsmpb.Trash{Name: "f", Seconds: 60}) }); err != nil {
		b.t.Fatal(err)
	}
}

func TestAnEncodingAddsTheReplicasThatItsParityNeeds(t *testing.T) {
	b := newPackBench(t)
	for _, step := range []struct {
		command any
		want    uint32
	}{
		{encodes("/", "4+3"), 4},
		{&fsmpb.SetAttributes{Path: "/f", Attributes: &fsmpb.Attributes{Norm: 2, Min: 1}}, 4},
		{encodes("/f", "4+2"), 3},
		{encodes("/f", packpb.None), 2},
		{&fsmpb.SetAttributes{Path: "/f", Inherit: []string{"encoding"}}, 4},
	} {
		b.apply(step.command, nil)
		b.wantReplicas(step.want)
	}
}

func TestADirectoryAddsNoReplicasToItsDeletedVolumes(t *testing.T) {
	b := newPackBench(t)
	b.moveToTrash()
	b.apply(encodes("/", "4+3"), nil)
	b.wantReplicas(3)
	b.restore(t, 1, "")
	b.wantReplicas(4)
}

func TestTheUpgradeAddsReplicasToEncodedVolumes(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		machine, f := opened(t, 7, 2)
		b := packBench{machine, t, f.ID}
		b.level(t, PackLevel)
		if b.apply(encodes("/", "4+3"), nil); deleted {
			b.moveToTrash()
		}
		b.wantReplicas(3)
		b.apply(member("1", Level), nil)
		b.apply(&fsmpb.RaiseLevel{Level: Level}, nil)
		b.wantReplicas(4)
	}
}

func TestAPackIsNotReleasedByALeaderThatHasNotSeenItStranded(t *testing.T) {
	b := newPackBench(t)
	b.apply(packCommand(&packpb.Change{Change: &packpb.Change_Strand{Strand: 1}}), nil)
	release := releasePack(1, 1)
	b.apply(release, nil)
	b.packs(func(table Packs) {
		if u := table.Usage(b.file); u.Stranded != 1 {
			t.Error(u)
		}
	})
	release.GetPack().GetRelease().Packs[0].State = packpb.Pack_STRANDED
	b.apply(release, nil)
	b.wantUsage(b.file, 0)
}

func TestAStrandedPackIsLiveUntilNoMemberReadsIt(t *testing.T) {
	b := newPackBench(t)
	b.apply(packCommand(&packpb.Change{Change: &packpb.Change_Strand{Strand: 1}}), nil)
	for _, c := range []struct{ version, live uint64 }{{2, 1}, {1, 0}} { // of the surveyed members
		release := releasePack(1, c.version)
		unused := release.GetPack().GetRelease().Packs[0]
		unused.State, unused.Keep = packpb.Pack_STRANDED, true
		b.apply(release, nil)
		b.packs(func(table Packs) {
			if u := table.Usage(b.file); u.Stranded != 1 || u.Live() != c.live || table.Get(1).Live() != (c.live == 1) {
				t.Errorf("after a survey at version %d: %v", c.version, u)
			}
		})
	}
}

func TestRecoverableBlocksAreNotCopiedUntilTheirLossIsAcknowledged(t *testing.T) {
	b, f := snapped(t)
	b.level(t, Level)
	c := b.clone(t, 1, "/c")
	mustDo(t, b, foundPacks(aPack(1, ChunkKey{f.ID, 0}, 1025, 1026)))
	mustDo(t, b, &fsmpb.Flatten{File: c.ID})
	mustDo(t, b, packCommand(&packpb.Change{Change: &packpb.Change_Strand{Strand: 1}}))
	mustDo(t, b, givesUp(f, 0))
	if files := b.flattening(t); len(files) > 0 {
		t.Errorf("still being flattened: %v", files)
	}
	for _, step := range []struct {
		acknowledged  uint64
		flatten, copy error
	}{{0, ErrRecoverable, ErrRecoverable}, {c.ID, nil, ErrRecoverable}, {f.ID, nil, nil}} {
		mustDo(t, b, &scrubpb.LossChange{Acknowledge: []uint64{step.acknowledged}})
		wants(t, b, &fsmpb.Flatten{File: c.ID}, step.flatten)
		b.inspect(t, func(v *View) {
			if err := v.Packs().CheckCopy(&Copy{Original: snapID(1), Levels: 1}); !errors.Is(err, step.copy) {
				t.Errorf("a copy after the acknowledgment for %d: %v", step.acknowledged, err)
			}
		})
	}
}

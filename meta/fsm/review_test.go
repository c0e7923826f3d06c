package fsm

import (
	"testing"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/packpb"
)

// underReview returns a bench with the file /f, which has just been recovered.
func underReview(t *testing.T) (*bench, *File) {
	b, f := opened(t, 5, 1)
	b.level(t, Level)
	mustDo(t, b, &fsmpb.SetMember{Id: "1", Address: "a", Level: Level})
	mustDo(t, b, &fsmpb.Recovered{Id: 1, Skip: 1 << 20})
	return b, f
}

func (b *bench) viewed(t *testing.T, read func(*View)) {
	t.Helper()
	if err := b.View(func(v *View) error { read(v); return nil }); err != nil {
		t.Fatal(err)
	}
}

func (b *bench) acceptance(t *testing.T) *fsmpb.ChangeReview {
	accept := &fsmpb.ChangeReview_Accept{}
	b.viewed(t, func(v *View) { accept.Id = ReviewOf(v).ID() })
	return &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_Accept_{Accept: accept}}
}

func found(files ...*fsmpb.Finding) *fsmpb.ChangeReview {
	return &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_Found{Found: &fsmpb.ChangeReview_Findings{Files: files}}}
}

func TestARecoverySkipsTheDataGenerationsOfTheLostChanges(t *testing.T) {
	_, before := opened(t, 5, 1)
	b, f := underReview(t)
	mustDo(t, b, b.acceptance(t))
	if now := b.look(t, f.ID).DataGeneration; now < before.DataGeneration+1<<20 {
		t.Errorf("the data generation went from %d to %d", before.DataGeneration, now)
	}
}

func TestARepeatedRecoveryStillFindsFilesAndNeedsItsOwnAcceptance(t *testing.T) {
	b, f := underReview(t)
	first := b.acceptance(t)
	mustDo(t, b, &fsmpb.Recovered{Id: 1, Skip: 1 << 20})
	b.viewed(t, func(v *View) {
		if !v.Lacks(f.ID + 1) {
			t.Error("a file from the lost changes counts as deleted")
		}
	})
	wants(t, b, first, ErrRecoveredAgain)
	mustDo(t, b, b.acceptance(t))
	b.viewed(t, func(v *View) {
		if ReviewOf(v).Pending() {
			t.Error("the review is still pending")
		}
	})
	mustDo(t, b, &fsmpb.Recovered{Id: 1, Skip: 1 << 20})
	b.viewed(t, func(v *View) {
		if !v.Lacks(f.ID + 1) {
			t.Error("after an acceptance, the files of a chunk server that was down count as deleted")
		}
	})
}

func TestMirrorsNeitherSendNorReceiveDuringAReview(t *testing.T) {
	b, _ := underReview(t)
	for _, c := range []*mirrorpb.Change{{Step: &mirrorpb.Change_Begin{Begin: &mirrorpb.Offer{}}},
		{Step: &mirrorpb.Change_Commit{Commit: []byte("p")}}, {Step: &mirrorpb.Change_AddPoint{AddPoint: []byte("p")}}} {
		wants(t, b, c, ErrUnaccepted)
	}
}

func TestAcceptanceFreesOnlyTheOrphanedPacksThatNoFileCanNeed(t *testing.T) {
	b, f := underReview(t)
	for pack, file := range map[uint64]uint64{1: f.ID, 2: f.ID + 1, 3: 0} {
		mustDo(t, b, &packpb.Change{Change: &packpb.Change_Keep{Keep: pack}, KeptFor: file})
	}
	expect := func(when string, want [3]bool) {
		b.viewed(t, func(v *View) {
			if got := [3]bool{v.Packs().IsOrphaned(1), v.Packs().IsOrphaned(2), v.Packs().IsOrphaned(3)}; got != want {
				t.Errorf("%s, these packs are kept: %v", when, got)
			}
		})
	}
	expect("during the review", [3]bool{true, true, true})
	mustDo(t, b, b.acceptance(t))
	expect("after the acceptance", [3]bool{true})
	mustDo(t, b, &fsmpb.RemoveNode{Path: f.Path, Force: true})
	expect("without the file", [3]bool{})
}

func TestChunkServersAreAddedOnlyBeforeTheFindings(t *testing.T) {
	b, _ := underReview(t)
	add := func(id uint32) *fsmpb.ChangeReview {
		return &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_AddServer{AddServer: id}, Tier: 2}
	}
	wants(t, b, add(1100), nil)
	b.viewed(t, func(v *View) {
		if tier := v.Server(1100).Tier; tier != 2 {
			t.Errorf("the server is on tier %d", tier)
		}
	})
	wants(t, b, add(1<<30), ErrUnknownServer)
	mustDo(t, b, found())
	wants(t, b, add(1101), ErrUnknownServer)
}

func TestAnOriginThatDoesNotFitLinksNothing(t *testing.T) {
	b, f := underReview(t)
	for i, parent := range []*metapb.Origin_Level{{File: f.ID + 100, Layer: 1}, {File: Root, Layer: 1}, {File: f.ID}, {File: f.ID + 4, Layer: 1}} {
		id := f.ID + 1 + uint64(i)
		mustDo(t, b, found(&fsmpb.Finding{File: id, ChunkSize: f.Node.ChunkSize, Origin: &metapb.Origin{Kind: metapb.Origin_ROLLBACK, Parent: parent}}))
		b.viewed(t, func(v *View) {
			if signs := ReviewOf(v).Signs(id); len(signs) == 0 || signs[0] != fsmpb.Doubt_UNLINKED {
				t.Errorf("with the parent %v, the signs are %v", parent, signs)
			}
		})
	}
	b.check(t)
}

func TestAnImportEndsIfTheChunkServersShowALaterLayer(t *testing.T) {
	for layer, ended := range map[uint32]bool{FirstLayer: false, FirstLayer + 1: true} {
		b, _ := underReview(t)
		f := must[*File](t, b, &fsmpb.CreateNode{Path: "/i", Size: incomingSize, Incoming: &fsmpb.Incoming{Snapshot: snapID(7), Size: incomingSize}})
		mustDo(t, b, found(&fsmpb.Finding{File: f.ID, Epoch: 1 << 21, Layer: layer, Extent: incomingSize + 2*f.Node.ChunkSize}))
		b.viewed(t, func(v *View) {
			if i := v.Node(f.ID).Incoming; (i == nil) != ended || ReviewOf(v).has(f.ID, fsmpb.Doubt_IMPORTED) != ended {
				t.Errorf("with layer %d, the import is %v, and the signs are %v", layer, i, ReviewOf(v).Signs(f.ID))
			}
		})
		b.check(t)
	}
}

func TestAPromotionKeepsWhatWasWrittenAfterAnIncomingPoint(t *testing.T) {
	offer := func() *fsmpb.Command {
		return treeOffer(1, 2, "two", memberEntry("/d/a", 0x10, 1), memberEntry("/d/b", 0x20, 2), memberEntry("/d/c", 0x30, 0))
	}
	recovered := func() (*bench, *File) {
		b := treeBench(t)
		mustDo(t, b, offer())
		mustDo(t, b, &fsmpb.SetMember{Id: "1", Address: "a", Level: Level})
		mustDo(t, b, &fsmpb.Recovered{Id: 1, Skip: 1 << 20})
		f := b.lookup(t, "/west/d/a")
		used := &fsmpb.ChangeReview_Findings{Files: []*fsmpb.Finding{{File: f.ID, Epoch: f.Node.Epoch + 1}}}
		mustDo(t, b, found(used.Files...))
		mustDo(t, b, &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_Settle{Settle: used}})
		b.check(t)
		return b, f
	}
	b, f := recovered()
	if m := must[*mirrorpb.Mirror](t, b, promoting(0)); m.Incoming != nil {
		t.Error("the promotion is about to roll the volumes back")
	}
	mustDo(t, b, b.granting(t, f.Path, nil))

	b, f = recovered()
	mustDo(t, b, b.acceptance(t))
	taken := must[*Granted](t, b, b.granting(t, f.Path, testMirror)).File
	mustDo(t, b, &fsmpb.Reconciled{File: f.ID, Epoch: taken.Node.Epoch, Client: alice})
	mustDo(t, b, &fsmpb.CloseFile{File: f.ID, Epoch: taken.Node.Epoch, Client: alice, Clean: true})
	m := must[*mirrorpb.Mirror](t, b, offer())
	b.viewed(t, func(v *View) {
		if progress := v.AllMirrorProgress(m); !progress[0].Full || !progress[1].Full {
			t.Errorf("the transfer builds on a base from before the recovery: %v", progress)
		}
	})
	b.check(t)
}

func TestAFirstTransferMayHaveEndedInTheLostChanges(t *testing.T) {
	offer := func() *fsmpb.Command { return treeOffer(0, 1, "one", memberEntry("/d/a", 0x10, 0)) }
	recovered := func() (*bench, *File) {
		b := pairedBench(t)
		mustDo(t, b, offer())
		mustDo(t, b, &fsmpb.SetMember{Id: "1", Address: "a", Level: Level})
		mustDo(t, b, &fsmpb.Recovered{Id: 1, Skip: 1 << 20})
		f := b.lookup(t, "/west/d/a")
		unchanged := &fsmpb.ChangeReview_Findings{Files: []*fsmpb.Finding{{File: f.ID, Epoch: f.Node.Epoch}}}
		mustDo(t, b, found(unchanged.Files...))
		mustDo(t, b, &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_Settle{Settle: unchanged}})
		b.check(t)
		return b, f
	}
	b, f := recovered()
	mustDo(t, b, mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Remove{Remove: &mirrorpb.Change_Empty{}}}))
	if b.check(t); b.lookup(t, f.Path).ID != f.ID {
		t.Error("the removal of the mirror has replaced the volume")
	}

	b, _ = recovered()
	mustDo(t, b, b.acceptance(t))
	b.receiveTree(t, offer())
	mustDo(t, b, committing(1))
	b.check(t)
}

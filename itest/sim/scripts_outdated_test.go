package sim

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// outdatedStage has a chunk whose members are down. A third replica has the snapshot "before" and
// one later write, but has missed a write of the snapshot "since".
type outdatedStage struct {
	filledStage
	former  *chunkServer
	members []uint32
	older   []byte // what the former member has
}

func (s filledStage) insync() []uint32 {
	var c fsm.Chunk
	s.view(func(v *fsm.View) { v.Chunk(fsm.ChunkKey{File: s.v.file}, &c) })
	return c.Insync
}

func (s filledStage) leaveOutdated() outdatedStage {
	o := outdatedStage{filledStage: s, former: s.server(s.insync()[0]), older: filled()}
	s.freeze("before")
	s.overwrite(o.older, 1, 3, 'a')
	s.lacks(o.former)
	s.overwrite(slices.Clone(o.older), 3, 2, 'b')
	s.freeze("since")
	o.members = s.insync()
	for _, id := range o.members {
		s.kill(s.server(id), false)
	}
	s.need(o.former.back())
	time.Sleep(inactive)
	s.awaitInfo("the outdated replica is reported", func(f *metapb.FileInfo) bool { return reportsCondition(f, "chunks-outdated") })
	return o
}

func (s outdatedStage) dropMembers() {
	_, err := s.meta.RemoveServers(context.Background(), &metapb.RemoveServersRequest{Ids: s.members, Action: metapb.RemoveServersRequest_FORCE})
	s.need(err)
	for _, id := range s.members {
		s.replace(s.server(id))
	}
	s.until("the chunk has three replicas again", func() bool { return len(s.insync()) == 3 })
}

func (s outdatedStage) call(do func(scrubpb.ScrubsClient, *scrubpb.Selection) (*scrubpb.OutdatedVolumes, error)) []*scrubpb.OutdatedVolume {
	admin, err := s.metaClient("admin")
	s.need(err)
	defer admin.Close()
	list, err := do(scrubpb.NewScrubsClient(admin), &scrubpb.Selection{Path: s.v.path})
	s.need(err)
	return list.Volumes
}

func (s outdatedStage) list() []*scrubpb.OutdatedVolume {
	return s.call(func(c scrubpb.ScrubsClient, in *scrubpb.Selection) (*scrubpb.OutdatedVolumes, error) {
		return c.ListOutdated(context.Background(), in)
	})
}

// recoverOutdated calls meanwhile once the choice is recorded.
func (s outdatedStage) recoverOutdated(meanwhile func()) {
	if list := s.list(); len(list) != 1 || !slices.Equal(list[0].Complete, []string{"before"}) || !slices.Equal(list[0].Outdated, []string{"since"}) {
		s.wrong("the outdated replicas are described as %v", list)
	}
	before := s.info().DataGeneration
	s.call(func(c scrubpb.ScrubsClient, in *scrubpb.Selection) (*scrubpb.OutdatedVolumes, error) {
		return c.RecoverOutdated(context.Background(), in)
	})
	if f := s.info(); f.DataGeneration == before {
		s.wrong("the data generation is still %d", before)
	}
	meanwhile()
	s.awaitInfo("the chunk is recovered", func(f *metapb.FileInfo) bool {
		return len(s.list()) == 0 && len(s.insync()) >= 3 && f.LostBlocks == 0 && reportsCondition(f, "writes-lost")
	})
	s.expect("before", filled())
	s.expect("since", s.older)
}

// expectLost checks that a block which the former member has missed is not served.
func (s outdatedStage) expectLost() {
	volume, err := s.client.Open(context.Background(), s.v.path, blockstore.OpenOptions{})
	s.need(err)
	snapshot, err := s.client.OpenSnapshot(context.Background(), s.v.path, "since")
	s.need(err)
	for _, dev := range []block.Device{volume, snapshot} {
		r := blocktest.Read(4*block.Size, block.Size)
		if blocktest.Do(dev, r); !errors.Is(r.Err, block.ErrLostData) {
			s.wrong("a block that the last replica has missed is read with the error %v", r.Err)
		}
		s.need(dev.Close())
	}
}

func (s outdatedStage) keepsAside() bool {
	return len(s.former.files(s.former.dir+"/store/outdated")) > 0
}

// salvagedAfterLoss drops the members by force, and later continues from the outdated replica.
func salvagedAfterLoss(f filledStage) {
	s := f.leaveOutdated()
	s.dropMembers()
	s.expect("before", filled())
	s.expectLost()
	volume := slices.Clone(s.older)
	s.overwrite(volume, 2, 1, 'c')
	s.recoverOutdated(func() {})
	s.expect("", volume)
}

func TestASalvagedReplicaServesItsSnapshotsAndOlderDataOnlyOnRequest(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(salvagedAfterLoss))
}

func TestAChunkContinuesFromAnOutdatedReplicaWhileItsMembersAreDown(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(f filledStage) {
		s := f.leaveOutdated()
		s.recoverOutdated(func() {
			for _, id := range s.members { // their newer data must not mix with the chosen one
				s.need(s.server(id).back())
			}
		})
		s.expect("", s.older)
	}))
}

func TestTheStatusPromisesOnlySnapshotsThatASalvageWouldKeep(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(f filledStage) {
		s := f.leaveOutdated()
		promises := func(f *metapb.FileInfo) bool { return strings.Contains(f.String(), "all data of snapshot before") }
		s.awaitInfo("the complete snapshot is named", promises)
		s.need(s.former.store.Quarantine(chunkID(fsm.ChunkKey{File: s.v.file})))
		s.restart(false, s.former)
		time.Sleep(inactive)
		if list := s.list(); len(list) != 1 || len(list[0].Complete) > 0 || promises(s.info()) {
			s.wrong("a damaged replica is described as %v, and the volume as %v", list, s.info())
		}
		for _, id := range s.members {
			s.need(s.server(id).back())
		}
	}))
}

func TestARestorationSurvivesAFurtherFault(t *testing.T) {
	for name, fault := range map[string]func(outdatedStage){
		"leader": func(s outdatedStage) { s.killLeader() },
		"power":  func(s outdatedStage) { s.restart(true, s.former) },
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withFilled(func(f filledStage) {
				s := f.leaveOutdated()
				s.dropMembers()
				s.recoverOutdated(func() { fault(s) })
				s.expect("", s.older)
			}))
		})
	}
}

func TestOutdatedLayersAreRestoredAfterTheChunkHasLeftTheirServer(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(f filledStage) {
		s := f.leaveOutdated()
		s.dropMembers()
		s.whileStopped([]*chunkServer{s.former}, func() {
			s.within(10*time.Minute, "the replica is rebuilt elsewhere", func() bool {
				time.Sleep(time.Second)
				return len(s.insync()) == 3 && !slices.Contains(s.insync(), s.former.id)
			})
		})
		s.recoverOutdated(func() {})
		s.expect("", s.older)
	}))
}

func TestOutdatedLayersStayUntilNoBlockIsLost(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(f filledStage) {
		s := f.leaveOutdated()
		s.dropMembers()
		s.overwrite(filled(), 0, chunkSize/block.Size, 'c')
		if time.Sleep(30 * time.Second); !s.keepsAside() {
			s.wrong("the outdated layers were deleted while a snapshot has lost blocks")
		}
		_, err := s.meta.DeleteSnapshot(context.Background(), &metapb.DeleteSnapshotRequest{Id: slices.Repeat([]byte("s"), fsm.SnapshotIDSize)})
		s.need(err)
		s.awaitInfo("the outdated layers are deleted", func(*metapb.FileInfo) bool { return !s.keepsAside() })
	}))
}

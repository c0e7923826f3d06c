package sim

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
	"pstorage/meta/scrubpb"
)

// leaveBehind stops one metadata server, and returns a function that recovers the cluster from it.
// The script must then have the others rejoin.
func (s *stage) leaveBehind() (recoverMeta func()) {
	time.Sleep(voting)
	s.mds[0].stop()
	time.Sleep(inactive)
	return func() {
		for _, m := range s.mds {
			m.stop()
		}
		s.recoverAlone(rand.New(rand.NewPCG(1, 1)), s.mds[0])
		s.losses.restored()
	}
}

// awaitTakeOver waits until the volume is closed cleanly.
func (s filledStage) awaitTakeOver() {
	s.until("the volume is taken over", func() (clean bool) {
		time.Sleep(time.Second)
		s.view(func(v *fsm.View) { clean = v.Node(s.v.file).GetClean() })
		return clean
	})
}

func (s filledStage) acknowledge() {
	admin, err := s.metaClient("admin")
	s.need(err)
	_, err = scrubpb.NewScrubsClient(admin).AcknowledgeLoss(context.Background(), &scrubpb.Selection{Path: s.v.path})
	s.need(errors.Join(err, admin.Close()))
}

// expectOpenWithPack checks that the volume opens, and that it can still be recovered.
func (s filledStage) expectOpenWithPack() {
	dev, err := s.client.Open(context.Background(), s.v.path, blockstore.OpenOptions{})
	s.need(err)
	s.need(dev.Close())
	if f := s.info(); f.Packing.GetStranded() != 1 || f.Packing.GetRecovering() != 0 {
		s.wrong("the packs of the volume are %v", f.Packing)
	}
}

func TestMetadataFromBeforeALossKeepsThePack(t *testing.T) {
	for name, knowsPack := range map[string]bool{"after packing": true, "before packing": false} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withFilled(func(s filledStage) {
				s.configure(map[string]string{"mds.wd.takeover_tout": "1h"})
				if knowsPack {
					s.packAs(&metapb.Attributes{Encoding: "2+1"}, 3)
				}
				recoverMeta := s.leaveBehind()
				p, _ := s.packAs(&metapb.Attributes{Encoding: "2+1"}, 3)
				s.salvageBadSector(p)()
				recoverMeta()
				s.rejoinAllBut(s.mds[0])
				s.awaitInfo("the loss is found again", func(f *metapb.FileInfo) bool { return f.LostBlocks > 0 })
				time.Sleep(30 * time.Second) // for some surveys
				s.awaitTakeOver()
				s.configure(settings)
				s.recoverPacked()
				s.expect("", filled())
			}))
		})
	}
}

func TestLeftoverShardsKeepAVolumeClosedOnlyUntilItsChunkIsChecked(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		p, _ := s.packAs(&metapb.Attributes{Encoding: "2+1"}, 3)
		recoverMeta, holder := s.leaveBehind(), s.server(p.Shards[0].Server)
		s.kill(holder, false) // so its shard outlasts the pack
		s.set(&metapb.Attributes{Encoding: "none"})
		s.until("the pack is released", func() (released bool) {
			s.view(func(v *fsm.View) { released = len(v.Packs().Of(fsm.ChunkKey{File: s.v.file})) == 0 })
			return released
		})
		recoverMeta()
		s.need(holder.back())
		for end := time.Now().Add(30 * time.Second); s.uncertainPacks() == ""; time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				s.need(errors.New("the recovery has not found the leftover shards"))
			}
		}
		s.rejoinAllBut(s.mds[0])
		s.need(s.await(time.Minute, "the volume can be opened", s.uncertainPacks))
		s.expect("", filled())
	}))
}

func TestShardsOfAChunkThatRecoveredMetadataLacksAreKeptUntilTheAcceptance(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		s.configure(map[string]string{"mds.wd.remove_grace": "5s"})
		recoverMeta := s.leaveBehind()
		f := s.createFilled(s.client, s.meta, "/later")
		s.v = &volume{path: f.Path, file: f.Id}
		members := s.packApart()
		var p *packpb.Pack
		s.view(func(v *fsm.View) { p = v.Packs().Of(fsm.ChunkKey{File: f.Id})[0] })
		s.loseServers(members, recoverMeta)
		s.rejoinAllBut(s.mds[0])
		time.Sleep(time.Minute)
		_, shards := s.holdings()
		if left, _ := packShards(p, shards); len(left) < int(p.Identity.Data) {
			s.wrong("only %d shards of the chunk's last copy are left", len(left))
		}
		s.need(s.acceptRecovery())
		s.until("the shards are freed", func() bool {
			_, shards := s.holdings()
			left, _ := packShards(p, shards)
			return len(left) == 0
		})
		s.configure(settings)
	}))
}

func TestMetadataThatMissedARecoveryKeepsTheVolumeClosed(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		s.loseReplicas()
		s.expectOpenWithPack() // which marks the new replicas clean, so that a crash drops neither
		before, recoverMeta := s.info().DataGeneration, s.leaveBehind()
		s.halfRecover(func(members []uint32) {
			s.kill(s.server(members[0]), false)
			recoverMeta()
			s.need(s.server(members[0]).back())
			s.rejoinAllBut(s.mds[0])
		})
		s.awaitInfo("the volume is reported", func(f *metapb.FileInfo) bool { return reportsCondition(f, "recovery-uncertain") })
		time.Sleep(20 * time.Second) // for some surveys
		if _, err := s.client.Open(context.Background(), s.v.path, blockstore.OpenOptions{}); err == nil || !strings.Contains(err.Error(), "mds-recover") {
			s.wrong("opening a half-restored volume: %v", err)
		}
		if s.info().DataGeneration == before {
			s.wrong("the data generation is still %d", before)
		}
		s.acknowledge()
		s.expectOpenWithPack()
		s.recoverPacked()
		s.expect("", filled())
	}))
}

func TestARecoveryThatCannotFinishIsCanceledByAcknowledgingTheLoss(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		s.loseReplicas()
		s.halfRecover(func(members []uint32) {
			s.kill(s.server(members[0]), false)
			time.Sleep(3 * time.Second) // the loss is recounted without that member
			s.expectRecovering()
			s.acknowledge()
			s.need(s.server(members[0]).back())
		})
		time.Sleep(20 * time.Second) // for some surveys
		s.expectOpenWithPack()
		s.recoverPacked()
		s.expect("", filled())
	}))
}

func TestACloneIsNotFlattenedBeforeItsLostBlocksAreRecovered(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		ctx, clone := context.Background(), s
		s.freeze("base")
		members := s.packApart()
		f, err := s.meta.Clone(ctx, &metapb.CloneRequest{Path: s.v.path, Snapshot: "base", NewPath: "/clone"})
		s.need(err)
		clone.v = &volume{path: f.Path, file: f.Id}
		flatten := func() error {
			_, err := s.meta.Flatten(ctx, &metapb.FlattenRequest{Path: f.Path})
			return err
		}
		dev, err := s.client.Open(ctx, f.Path, blockstore.OpenOptions{})
		s.need(err)
		s.loseServers(members, func() { s.need(flatten()) })
		clone.awaitInfo("the loss is reported", func(f *metapb.FileInfo) bool { return f.LostBlocks > 0 })
		time.Sleep(time.Minute)
		if err := flatten(); err == nil || !strings.Contains(err.Error(), "recover-packed") {
			s.wrong("flattening after the loss: %v", err)
		}
		s.need(dev.Close())
		clone.recoverPacked()
		dev, err = s.client.Open(ctx, f.Path, blockstore.OpenOptions{})
		s.need(err)
		s.need(flatten())
		clone.awaitInfo("the clone is flattened", func(f *metapb.FileInfo) bool { return f.Parent == nil })
		s.need(dev.Close())
		clone.expect("", filled())
		_, err = s.meta.Remove(ctx, &metapb.RemoveRequest{Path: f.Path})
		s.need(err)
	}))
}

// The lost blocks of the replaced file hide the whole pack, so a repacking would delete it.
func TestThePackBelowAMissingLastFileCanBeRecovered(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		_, chunk := s.packAs(&metapb.Attributes{Encoding: "2+1", ReplicasNorm: 1, ReplicasMin: 1}, 2)
		s.overwrite(filled(), 0, 1, 'a')
		members := []*chunkServer{s.server(chunk.Insync[0]), s.server(chunk.Insync[1])}
		s.whileStopped(members, func() {
			for _, c := range members {
				s.damageFile(c, fsm.ChunkKey{File: s.v.file}, 0, chunkdamage.Named("file deleted"), 0)
			}
		})
		s.scrub()
		time.Sleep(time.Minute) // the pause before blocks are given up
		s.awaitInfo("the blocks are lost", func(f *metapb.FileInfo) bool { return f.LostBlocks > 1 })
		time.Sleep(30 * time.Second) // for some surveys
		s.expectOpenWithPack()
		s.recoverPacked()
		s.expect("", filled())
	}))
}

func TestARecoveryReportsWhyItDoesNotFinish(t *testing.T) {
	playWithoutFindings(t, 1, withFilled(func(s filledStage) {
		reports := func(why string) func(*metapb.FileInfo) bool {
			return func(f *metapb.FileInfo) bool {
				return strings.Contains(f.Packing.GetObstacle(), why) && reportsCondition(f, "packing-stalled")
			}
		}
		s.loseReplicas()
		s.fillToReserve()
		s.need(s.startRecovery())
		s.awaitInfo("the full disks are reported", reports("space"))
		for range 8 { // beyond the next attempt
			time.Sleep(5 * time.Second)
			if f := s.info(); !reports("space")(f) {
				s.wrong("the status between two attempts is %v", f)
			}
		}
		var chunk fsm.Chunk
		s.view(func(v *fsm.View) { v.Chunk(fsm.ChunkKey{File: s.v.file}, &chunk) })
		s.whileStopped([]*chunkServer{s.server(chunk.Insync[0])}, func() { s.awaitInfo("the outage is reported", reports("offline")) })
		for _, c := range s.servers {
			c.disk.Limit(0)
		}
		s.awaitInfo("the recovery is complete", func(f *metapb.FileInfo) bool {
			return f.Packing.GetStranded() == 0 && f.LostBlocks == 0 && !reportsCondition(f, "packing-stalled")
		})
		s.expect("", filled())
	}))
}

package sim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// Damage of the top layer that is found after all members have crashed.

// crashWithDamage kills the members during a write. The first one restarts with damage in its top
// layer, and the others lose power.
func (s packStage) crashWithDamage(kind string, b int64) {
	a, m := s.open(s.v, nil), s.members(s.v, 0)
	a.does(func() { a.put(few[0]*blockSectors, blockSectors, true) })
	a.dies(false)
	for i, server := range m {
		s.kill(server, i > 0)
	}
	s.damageFile(m[0], fsm.ChunkKey{File: s.v.file}, 0, chunkdamage.Named(kind), b)
	for _, server := range m {
		s.need(server.back())
	}
	time.Sleep(time.Minute)
	s.scrubRepairs(s.v, kind)
	s.readsFrom(s.v, nil)
}

func TestMembersThatLostPowerRepairTheTopLayerOfTheSource(t *testing.T) {
	for name, c := range map[string]struct {
		kind  string
		block int64
	}{
		"written and absent blocks": {"table sector zeroed", few[1]},
		"erased discard":            {"table sector zeroed", few[2]},
		"discard that seems data":   {"table bit flipped", few[2]},
		"missing file":              {"file deleted", 0},
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withPacks(func(s packStage) {
				s.snapshot()
				s.use(func(a *actor) {
					a.writes(0, few[1])()
					a.clear(block.WriteZeroes, few[2]*blockSectors, blockSectors)
				})
				s.crashWithDamage(c.kind, c.block)
			}))
		})
	}
}

// TestACrashedSoleMemberWithADamagedFileDoesNotBlock requires a repair or a reported loss.
func TestACrashedSoleMemberWithADamagedFileDoesNotBlock(t *testing.T) {
	for _, c := range []struct {
		kind         string
		bypass, lost bool
	}{
		{"header sector zeroed", false, false}, {"header sector zeroed", true, false},
		{"file deleted", false, true}, {"file deleted", true, true},
		{"data truncated", true, true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			playWithoutFindings(t, 1, func(st *stage) {
				s := packStage{stage: st}
				client, meta, stop := s.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
				defer stop()
				f := s.createFilled(client, meta, "/sole")
				s.v = &volume{path: f.Path, file: f.Id}
				s.setReplicas(s.v, 1, 1)
				k := fsm.ChunkKey{File: f.Id}
				s.until("one replica is left", func() bool { return len(s.records()[k].Insync) == 1 })
				time.Sleep(time.Minute) // until the surplus replicas are deleted
				dev, err := client.Open(context.Background(), f.Path, blockstore.OpenOptions{})
				s.need(err)
				s.bypass.Store(&c.bypass)
				write := blocktest.Write(0, filled()[:block.Size])
				blocktest.Do(dev, write)
				s.need(write.Err)
				sole := s.server(s.records()[k].Insync[0])
				s.whileStopped([]*chunkServer{sole}, func() { s.damageFile(sole, k, 0, chunkdamage.Named(c.kind), few[1]) })
				time.Sleep(5 * time.Minute)
				_ = dev.Close() // it may report the loss
				if got := s.lostBlocks(client, f.Path); len(got) > 0 != c.lost {
					s.wrong("%d blocks are lost", len(got))
				}
				_, err = meta.Remove(context.Background(), &metapb.RemoveRequest{Path: f.Path})
				s.need(err)
			})
		})
	}
}

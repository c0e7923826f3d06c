package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/store"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// Damage that is found after all members have crashed.

// crashDuringWrite kills the members of the first chunk. All but powered of them lose power.
func (s packStage) crashDuringWrite(powered int) []*chunkServer {
	a, m := s.open(s.v, nil), s.members(s.v, 0)
	a.does(func() { a.put(few[0]*blockSectors, blockSectors, true) })
	a.dies(false)
	for i, server := range m {
		s.kill(server, i >= powered)
	}
	return m
}

// recoversFrom restarts the members, the first ones with damage. No block may be lost.
func (s packStage) recoversFrom(m []*chunkServer, all ...fileDamage) {
	k := fsm.ChunkKey{File: s.v.file}
	for i, d := range all {
		s.damageFile(m[i], k, d.depth, chunkdamage.Named(d.kind), d.block)
	}
	for _, server := range m {
		s.need(server.back())
	}
	s.until("the chunk has three verified replicas", func() bool {
		m := s.members(s.v, 0)
		return len(m) == 3 && !slices.ContainsFunc(m, func(c *chunkServer) bool { return !c.hasSound(k) })
	})
	s.scrubRepairs(s.v, fmt.Sprint(all))
	s.readsFrom(s.v, nil)
}

// hasSound reports whether a server's replica is in sync, verified, and not marked as damaged.
func (c *chunkServer) hasSound(k fsm.ChunkKey) (yes bool) {
	c.store.Inventory(func(r store.Replica) bool {
		yes = r.ID == chunkID(k) && r.State == store.InSync && r.Unverified == store.Sound && !r.Damaged
		return !yes
	})
	return yes
}

// twoLayers gives the top layer a written and a discarded block above a snapshot.
func (s packStage) twoLayers() {
	s.snapshot()
	s.use(func(a *actor) {
		a.writes(0, few[1])()
		a.clear(block.WriteZeroes, few[2]*blockSectors, blockSectors)
	})
}

func TestMembersThatLostPowerRepairTheTopLayerOfTheSource(t *testing.T) {
	for name, d := range map[string]fileDamage{
		"written and absent blocks": {"table sector zeroed", 0, few[1]},
		"erased discard":            {"table sector zeroed", 0, few[2]},
		"discard that seems data":   {"table bit flipped", 0, few[2]},
		"hole":                      {"data page punched", 0, few[1]},
		"missing file":              {"file deleted", 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withPacks(func(s packStage) {
				s.twoLayers()
				s.recoversFrom(s.crashDuringWrite(1), d)
			}))
		})
	}
}

// TestMembersThatLostPowerRepairASnapshotOfTheSource makes the member that has kept its power the
// source, although its snapshot is corrupt.
func TestMembersThatLostPowerRepairASnapshotOfTheSource(t *testing.T) {
	for _, c := range []struct {
		kind      string
		deleteTop bool // then the leader does not know the lowest unflushed layer
	}{{"data page zeroed", false}, {"data page zeroed", true}, {"table sector zeroed", false}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			playWithoutFindings(t, 1, withPacks(func(s packStage) {
				s.snapshot()
				a := s.open(s.v, nil)
				a.does(a.writes(0, few[2]))
				top, err := s.takeSnapshot(s.v)
				s.need(err)
				a.closes() // so that no journal restores the damage
				m := s.crashDuringWrite(1)
				if c.deleteTop {
					s.removeSnapshot(top)
				}
				s.recoversFrom(m, fileDamage{c.kind, 2, few[1]})
			}))
		})
	}
}

func TestCrashedMembersWithDifferentDamageRepairEachOther(t *testing.T) {
	for name, all := range map[string][3]fileDamage{
		"headers":          {{"header sector zeroed", 0, 0}, {"header bit flipped", 0, 0}, {"header of another chunk", 0, 0}},
		"one header":       {{"file deleted", 0, 0}, {"file deleted", 0, 0}, {"header sector zeroed", 0, 0}},
		"one top layer":    {{"file deleted", 0, 0}, {"table truncated", 0, 0}, {"file deleted", 1, 0}},
		"one frozen layer": {{"file deleted", 1, 0}, {"file of another layer", 1, 0}, {"data truncated", 0, 0}},
	} {
		for _, powered := range []int{0, 1, 3} {
			t.Run(fmt.Sprint(name, "/", powered), func(t *testing.T) {
				playWithoutFindings(t, 1, withPacks(func(s packStage) {
					s.twoLayers()
					s.recoversFrom(s.crashDuringWrite(powered), all[:]...)
				}))
			})
		}
	}
}

// TestRestartedMembersAreNotDroppedBesideADeadOne restarts two members before the session of the
// third has expired.
func TestRestartedMembersAreNotDroppedBesideADeadOne(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		s.twoLayers()
		m := s.crashDuringWrite(2)
		for _, server := range m[:2] {
			s.need(server.back())
		}
		s.until("the dead server's session has ended", func() bool { return !s.isUp(m[2]) })
		s.recoversFrom(m[2:], fileDamage{"table sector zeroed", 0, few[1]})
	}))
}

func TestNoMemberIsDroppedWhenAllLosePowerDuringAWrite(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		a, m := s.open(s.v, nil), s.members(s.v, 0)
		a.does(a.writes(0, few...))
		for _, server := range m {
			s.kill(server, true)
		}
		a.starts(a.each(few)...)
		s.until("all sessions have ended", func() bool { return !slices.ContainsFunc(m, s.isUp) })
		if left := len(s.members(s.v, 0)); left != len(m) {
			s.wrong("%d members are left", left)
		}
		a.dies(false)
		s.recoversFrom(m)
	}))
}

func TestAClientDoesNotDropAllOtherMembersBesideADeadOne(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		a, m := s.open(s.v, nil), s.members(s.v, 0)
		a.does(a.writes(0, few...))
		for i, server := range m {
			s.kill(server, i == 0)
		}
		a.starts(a.each(few)...)
		s.until("all sessions have ended", func() bool { return !slices.ContainsFunc(m, s.isUp) })
		if left := len(s.members(s.v, 0)); left < 2 {
			s.wrong("%d members are left", left)
		}
		a.dies(false)
		s.recoversFrom(m)
	}))
}

func TestAnotherLastResortIsTriedIfOneHasNoSpace(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		s.twoLayers()
		s.whileStopped(s.members(s.v, 0), func() {}) // with empty journals, the replay restores no file
		s.bypass.Store(new(true))
		m, k := s.crashDuringWrite(3), fsm.ChunkKey{File: s.v.file}
		for i, server := range m {
			s.damageFile(server, k, i%2, chunkdamage.Named("file deleted"), 0)
		}
		m[0].disk.Fails(func(step disktest.Step) error {
			if step.Op == disktest.OpCreate && strings.Contains(step.Name, "/chunks/") {
				return disk.ErrNoSpace
			}
			return nil
		})
		s.recoversFrom(m)
		m[0].disk.Fails(nil)
	}))
}

// TestACrashedChunkWithTheSameDamageEverywhereDoesNotBlock requires a repair, or else a reported
// loss of the missing blocks only.
func TestACrashedChunkWithTheSameDamageEverywhereDoesNotBlock(t *testing.T) {
	const blocks, firstCut = chunkSize / block.Size, 200
	for _, c := range []struct {
		kind     string
		replicas uint32
		bypass   bool // the journal does not restore the written block
		lost     int
	}{
		{"header sector zeroed", 1, false, 0}, {"header sector zeroed", 1, true, 0},
		{"file deleted", 1, false, blocks - 1}, {"file deleted", 1, true, blocks}, {"file deleted", 3, true, blocks},
		{"data truncated", 1, false, blocks - firstCut}, {"data truncated", 1, true, blocks - firstCut},
		{"data truncated", 3, false, blocks - firstCut},
		{"data page punched", 1, false, 1},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			playWithoutFindings(t, 1, func(st *stage) {
				s := packStage{stage: st}
				client, meta, stop := s.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
				defer stop()
				f := s.createFilled(client, meta, "/damaged")
				s.v = &volume{path: f.Path, file: f.Id}
				s.setReplicas(s.v, c.replicas, 1)
				k := fsm.ChunkKey{File: f.Id}
				holders := func() []*chunkServer {
					return slices.DeleteFunc(slices.Clone(s.servers), func(c *chunkServer) bool { return len(c.filesOf(k)) == 0 })
				}
				s.within(5*time.Minute, "the surplus replicas are deleted", func() bool { return len(holders()) == int(c.replicas) })
				m := holders()
				s.whileStopped(m, func() {}) // empties the journals, which would restore all blocks
				dev, err := client.Open(context.Background(), f.Path, blockstore.OpenOptions{})
				s.need(err)
				s.bypass.Store(&c.bypass)
				write := blocktest.Write(0, filled()[:block.Size])
				write.Flags = block.FUA
				blocktest.Do(dev, write)
				s.need(write.Err)
				s.whileStopped(m, func() {
					for _, server := range m {
						s.damageFile(server, k, 0, chunkdamage.Named(c.kind), firstCut)
					}
				})
				s.within(5*time.Minute, "a replica is repaired", func() bool {
					return slices.ContainsFunc(m, func(c *chunkServer) bool { return c.hasSound(k) })
				})
				_ = dev.Close() // it may report the loss
				if got := s.lostBlocks(client, f.Path); len(got) != c.lost {
					s.wrong("%d blocks are lost, want %d", len(got), c.lost)
				}
				_, err = meta.Remove(context.Background(), &metapb.RemoveRequest{Path: f.Path})
				s.need(err)
			})
		})
	}
}

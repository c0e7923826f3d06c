package sim

import (
	"fmt"
	"testing"
	"time"

	"pstorage/blockstore/block"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/meta/fsm"
)

// Damage of the top layer that is found after all members have crashed.

// crashWithDamage kills the members during a write, and restarts them with one kind of damage each,
// as far as kinds are given. All but the first lose power.
func (s packStage) crashWithDamage(b int64, depths []int, kinds ...string) {
	a, m := s.open(s.v, nil), s.members(s.v, 0)
	a.does(func() { a.put(few[0]*blockSectors, blockSectors, true) })
	a.dies(false)
	for i, server := range m {
		s.kill(server, i > 0)
	}
	for i, kind := range kinds {
		s.damageFile(m[i], fsm.ChunkKey{File: s.v.file}, depths[i], chunkdamage.Named(kind), b)
	}
	for _, server := range m {
		s.need(server.back())
	}
	time.Sleep(time.Minute)
	s.scrubRepairs(s.v, fmt.Sprint(kinds))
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
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withPacks(func(s packStage) {
				s.snapshot()
				s.use(func(a *actor) {
					a.writes(0, few[1])()
					a.clear(block.WriteZeroes, few[2]*blockSectors, blockSectors)
				})
				s.crashWithDamage(c.block, []int{0}, c.kind)
			}))
		})
	}
}

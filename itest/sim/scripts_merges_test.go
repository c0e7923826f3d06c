package sim

import (
	"testing"

	"pstorage/meta/fsm"
)

// A server misses the merges of layers that it has, and of later ones. It then catches up from its
// stale replicas, and must serve the volume and its remaining snapshots alone.
func TestAServerThatMissedMergesRejoinsWithTheRightData(t *testing.T) {
	playWithoutFindings(t, 1, withLineage(false, func(l *lineage) {
		absent, source := l.servers[0], l.servers[1]
		l.fillToReserveOn(l.servers[2:]) // so that the chunks stay degraded
		m := l.create()
		var taken []*ancestor
		advance := func(rounds int) {
			for range rounds {
				l.putBlocks(m, hotSectors(m.size)[len(taken)%2:], len(taken)%3 == 2)
				l.write(m)
				taken = append(taken, l.snapshot(m))
			}
		}
		advance(4)
		file, _, _ := l.opened(m).Lease()
		insync := func(index uint32) []uint32 {
			var c fsm.Chunk
			l.view(func(v *fsm.View) { v.Chunk(fsm.ChunkKey{File: file, Index: index}, &c) })
			return c.Insync
		}
		l.kill(absent, true)
		advance(3)
		for _, i := range []int{0, 2, 3, 4, 6} {
			l.deleteSnapshot(taken[i])
		}
		l.until("the layers are merged", func() bool { return l.unmerged() == "" })
		l.need(absent.back())
		l.until("the server has caught up", func() bool { return len(insync(0)) == 2 && len(insync(1)) == 2 })
		l.kill(source, false)
		l.checkAll()
		l.checkChanges(taken[1], taken[5])
		l.need(source.back())
		l.heal()
	}))
}

package sim

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/fsm"
)

// putBlocks overwrites or discards the blocks that begin at some sectors.
func (l *lineage) putBlocks(m *member, firsts []int64, zeros bool) {
	for _, first := range firsts {
		l.put(m, first, blockSectors, zeros)
	}
}

// rolledBack returns a volume with levels of deleted snapshots, and the blocks that each has.
func (l *lineage) rolledBack(levels int) (m *member, blocks []int64) {
	m = l.create()
	blocks = hotSectors(m.size)
	for range levels {
		l.putBlocks(m, blocks, false)
		a := l.snapshot(m)
		l.rollBack(a)
		l.deleteSnapshot(a)
	}
	return m, blocks
}

// awaitRetained waits until the deleted snapshots of a volume have so many blocks, and the chunk
// servers have freed the others.
func (l *lineage) awaitRetained(m *member, blocks int) {
	l.expect(l.await(healthTimeout, "dead blocks are freed", func() string {
		if s, err := l.client.Survey(context.Background(), m.path); err != nil || s.Deleted != int64(blocks)*block.Size {
			return fmt.Sprintf("%+v, %v; want %d blocks", s, err, blocks)
		}
		return ""
	}))
	l.settle()
	l.check(m)
}

// halfDead overwrites half of a level, and calls meanwhile when its compaction has written data.
func halfDead(meanwhile func(*lineage, *member)) func(*lineage) {
	return func(l *lineage) {
		m, blocks := l.rolledBack(1)
		l.copyAt(4 << 10)
		l.putBlocks(m, blocks[len(blocks)/2:], false)
		l.awaitCopy("a compaction has data", func(f *fsm.File) bool { return f.Counts.Chunks > 0 })
		meanwhile(l, m)
		l.awaitRetained(m, len(blocks)/2)
	}
}

// compactAboveKept frees blocks of a level whose earlier snapshot is still needed.
func compactAboveKept(l *lineage) {
	m := l.create()
	blocks := hotSectors(m.size)
	l.putBlocks(m, blocks, false)
	kept := l.snapshot(m)
	l.putBlocks(m, blocks[1:], false)
	l.putBlocks(m, blocks[1:2], true)
	a := l.snapshot(m)
	l.rollBack(a)
	l.deleteSnapshot(a)
	l.putBlocks(m, blocks[3:], true)
	l.awaitRetained(m, 1)
	l.checkChanges(kept, l.snapshot(m))
	l.checkAll()
	l.deleteSnapshot(kept)
	l.awaitRetained(m, 2)
}

func TestDeadBlocksAreFreed(t *testing.T) {
	for name, script := range map[string]func(*lineage){
		"after a trim": func(l *lineage) {
			m, blocks := l.rolledBack(2)
			l.awaitRetained(m, len(blocks))
			l.putBlocks(m, blocks, true)
			l.awaitRetained(m, 0)
		},
		"on full disks": func(l *lineage) {
			m, blocks := l.rolledBack(1)
			l.putBlocks(m, blocks, false)
			l.shut(m)
			for _, c := range l.servers {
				c.disk.Limit(1)
			}
			l.until("the compaction ends", func() bool { _, n := l.copies(); return n > 0 })
			l.heal()
			l.awaitRetained(m, 0)
		},
		"unless a clone reads them": func(l *lineage) {
			m, blocks := l.rolledBack(1)
			a := l.snapshot(m)
			clone := l.branch(a)
			l.deleteSnapshot(a)
			l.putBlocks(m, blocks[1:], true)
			l.putBlocks(clone, blocks[:len(blocks)-1], false)
			l.awaitRetained(m, 2)
		},
		"above a snapshot that stays": compactAboveKept,
		"only below a frozen layer": halfDead(func(l *lineage, m *member) {
			l.view(func(v *fsm.View) {
				if layers := v.Node(m.dev.Info().Id).Layers; layers[len(layers)-1] == fsm.FirstLayer {
					l.wrong("the open volume still writes to the layer that was measured")
				}
			})
		}),
		"by a new leader":       halfDead(func(l *lineage, _ *member) { l.killLeader() }),
		"after a power failure": halfDead(func(l *lineage, _ *member) { l.cutPower(l.servers...) }),
		"during a rollback":     halfDead(func(l *lineage, m *member) { l.rollBack(l.snapshot(m)) }),
	} {
		t.Run(name, func(t *testing.T) { playWithoutFindings(t, 1, withLineage(false, script)) })
	}
}

// TestCompactionsKeepAllDataOfRandomLineages pauses between its steps, so that levels are measured.
func TestCompactionsKeepAllDataOfRandomLineages(t *testing.T) {
	for _, seed := range seeds(t, 1) {
		playLineage(t, seed, withLineage(false, func(l *lineage) {
			for i := range 150 {
				l.done[l.step(mix{write: 10, snapshot: 3, rollBack: 1, round: 3, clone: 1, deleteSnapshot: 4, remove: 1, check: 3})]++
				if time.Sleep(time.Second); i%25 == 0 {
					l.checkAll()
				}
				_, finished := l.copies()
				l.done["copies"] = max(l.done["copies"], finished)
			}
		}))
	}
}

var compactedBelowSnapshot = withLineage(false, (*lineage).readWhileCompacted)

// readWhileCompacted has a snapshot keep blocks alive that its volume has discarded. It is deleted
// while a client has it open, and they are freed.
func (l *lineage) readWhileCompacted() {
	m, blocks := l.rolledBack(1)
	a := l.snapshot(m)
	reader, err := l.client.OpenSnapshot(context.Background(), a.path, a.uuid())
	l.expect(err)
	a.dev = reader
	defer reader.Close()
	l.putBlocks(m, blocks, true)
	time.Sleep(time.Minute)
	l.checkSnapshot(a)
	a.dev = nil
	l.deleteSnapshot(a)
	l.awaitRetained(m, 0)
	r := a.reads()[0]
	if blocktest.Do(reader, r); !errors.Is(r.Err, blockstore.ErrSnapshotDeleted) {
		l.wrong("a read of the deleted snapshot ends with %v", r.Err)
	}
}

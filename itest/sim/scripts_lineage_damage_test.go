package sim

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// shutAll closes all volumes and snapshots, so that the client forgets their tables.
func (l *lineage) shutAll() {
	for _, m := range l.members {
		l.shut(m)
	}
	for _, a := range l.ancestors {
		if a.dev != nil {
			l.expect(a.dev.Close())
			a.dev = nil
		}
	}
}

// damageReplicas damages a random file in a random replica of each chunk for which kind returns a
// name. The servers are restarted, because they cache tables.
func (l *lineage) damageReplicas(kind func(fsm.ChunkKey) string) {
	l.shutAll()
	l.settle()
	l.diskFaults.Store(true)
	l.whileStopped(l.servers, func() {
		records := l.records()
		byID := func(a, b fsm.ChunkKey) int { return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Index, b.Index)) }
		for _, k := range slices.SortedFunc(maps.Keys(records), byID) {
			name, members := kind(k), records[k].Insync
			if name == "" || len(members) < 2 {
				continue
			}
			c := l.server(anyOf(l, members))
			if files := len(c.filesOf(k)); files > 0 { // its only layer may have been discarded
				l.damageFile(c, k, l.random.IntN(files), chunkdamage.Named(name), 0)
			}
		}
	})
}

// sparseClone returns a clone that has one block of its first chunk, and its parent the others.
func (l *lineage) sparseClone() *member {
	template := l.create()
	l.putBlocks(template, hotSectors(template.size), false)
	m := l.branch(l.snapshot(template))
	l.put(m, hot[len(hot)-1]*blockSectors, blockSectors, false)
	return m
}

func (l *lineage) beginFlatten(m *member) {
	l.opened(m)
	l.do("flatten "+m.path, codes.OK, func(ctx context.Context, c metapb.MetaClient) error {
		_, err := c.Flatten(ctx, &metapb.FlattenRequest{Path: m.path})
		return err
	})
}

func (l *lineage) flattenMember(m *member) {
	l.beginFlatten(m)
	l.until("the clone is flat", func() (yes bool) {
		l.view(func(v *fsm.View) { yes = len(v.Node(m.dev.Info().Id).ParentSnapshot) == 0 })
		return yes
	})
}

// TestADamagedTableHidesNoDataOfAParent zeroes a sector of a clone's table in one of two replicas.
// Its entries then read as checksums, so the blocks of the parent seem to be overwritten.
func TestADamagedTableHidesNoDataOfAParent(t *testing.T) {
	const clones = 6 // so that some damaged replicas are the preferred ones
	for name, prepare := range map[string]func(*lineage) (clone *member, use func()){
		"a snapshot is read": func(l *lineage) (*member, func()) {
			m := l.sparseClone()
			a := l.snapshot(m)
			return m, func() { l.checkSnapshot(a) }
		},
		"a clone of a clone is read": func(l *lineage) (*member, func()) {
			m := l.sparseClone()
			top := l.branch(l.snapshot(m))
			return m, func() { l.check(top) }
		},
		"a clone is flattened": func(l *lineage) (*member, func()) {
			m := l.sparseClone()
			return m, func() { l.flattenMember(m) }
		},
		"a level is compacted": func(l *lineage) (*member, func()) {
			m, blocks := l.rolledBack(1)
			l.putBlocks(m, blocks[len(hot)-1:len(hot)], false)
			return m, func() {
				l.putBlocks(m, blocks[len(hot):], false)
				l.awaitRetained(m, len(hot)-1)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withLineage(false, func(l *lineage) {
				kinds, uses := map[fsm.ChunkKey]string{}, []func(){l.scrubsClean}
				for range clones {
					m, use := prepare(l)
					kinds[fsm.ChunkKey{File: l.opened(m).Info().Id}], uses = "table sector zeroed", slices.Insert(uses, 0, use)
				}
				l.damageReplicas(func(k fsm.ChunkKey) string { return kinds[k] })
				for _, use := range uses {
					use()
				}
			}))
		})
	}
}

// TestAReturningReplicaRepairsTheLastOne damages one of two replicas of a clone's chunk, while the
// other one is away for so long that it is dropped. Nothing writes to the chunk meanwhile.
func TestAReturningReplicaRepairsTheLastOne(t *testing.T) {
	for name, c := range map[string]struct {
		kind      string
		meanwhile func(l *lineage, m *member, blocks []int64)
	}{
		"data":  {"data page zeroed", func(*lineage, *member, []int64) {}},
		"file":  {"file deleted", func(*lineage, *member, []int64) {}},
		"table": {"table sector zeroed", func(*lineage, *member, []int64) {}},
		"during a compaction": {"table sector zeroed", func(l *lineage, m *member, blocks []int64) {
			l.putBlocks(m, blocks[len(hot):], false)
			l.until("the compaction ends", func() bool { _, n := l.copies(); return n > 0 })
		}},
		"without dead blocks": {"table sector zeroed", func(l *lineage, _ *member, _ []int64) {
			time.Sleep(time.Minute)
			if unfinished, finished := l.copies(); len(unfinished)+finished > 0 {
				l.wrong("a level was copied although little of it is dead")
			}
		}},
		"during a flattening": {"table sector zeroed", func(l *lineage, m *member, _ []int64) { l.beginFlatten(m) }},
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withLineage(false, func(l *lineage) {
				m, blocks := l.rolledBack(1)
				l.putBlocks(m, blocks[:1], false)
				k := fsm.ChunkKey{File: m.dev.Info().Id}
				l.shutAll()
				l.settle()
				l.diskFaults.Store(true)
				members := l.records()[k].Insync
				last, away := l.server(members[0]), l.server(members[1])
				l.whileStopped([]*chunkServer{last}, func() { l.damageFile(last, k, 0, chunkdamage.Named(c.kind), 0) })
				var reading sync.WaitGroup
				l.whileStopped([]*chunkServer{away}, func() {
					dev := l.opened(m)
					reading.Go(func() { blocktest.Do(dev, blocktest.Read(hot[len(hot)-1]*block.Size, block.Size)) }) // it may fail
					if c.kind == "file deleted" {
						// Unless a rebuild was faster, the read waits for the server.
						time.Sleep(time.Minute)
						return
					}
					if reading.Wait(); slices.Contains(l.records()[k].Insync, away.id) {
						l.wrong("%s was not dropped", away.name)
					}
					c.meanwhile(l, m, blocks)
					time.Sleep(time.Minute)
					l.shut(m)
				})
				reading.Wait()
				l.shut(m)
				l.until("the chunk has two replicas", func() bool { return len(l.records()[k].Insync) == 2 })
				if l.scrubsClean(); name == "during a flattening" {
					l.flattenMember(m)
				}
			}))
		})
	}
}

// TestRandomLineagesSurviveDamagedReplicas damages one replica of every chunk, and runs operations
// before a scrub repairs them.
func TestRandomLineagesSurviveDamagedReplicas(t *testing.T) {
	for _, seed := range seeds(t, 1) {
		playLineage(t, seed, withLineage(false, func(l *lineage) {
			run := func(m mix) {
				for range 25 {
					l.done[l.step(m)]++
					time.Sleep(time.Second)
				}
				l.checkAll()
			}
			for range 3 { // servers that restart more often count as failing
				run(mix{write: 6, snapshot: 4, round: 3, clone: 3})
				l.damageReplicas(func(fsm.ChunkKey) string { return anyOf(l, chunkdamage.All()).Name })
				run(mix{write: 6, snapshot: 2, rollBack: 1, round: 1, clone: 1, deleteSnapshot: 6, remove: 1, check: 2})
				l.scrubsClean()
			}
		}))
	}
}

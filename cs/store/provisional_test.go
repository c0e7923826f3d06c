package store

import (
	"fmt"
	"sync/atomic"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/effort"
)

var firstAccess = storeapi.Access{Epoch: 1, Version: 1, Layer: 1}

func TestNewChunksShareTheirSyncs(t *testing.T) {
	withJournals(t, func(t *testing.T) {
		s, m := memStore(t, idA)
		checkpointed(t, s)
		var ids []chunk.ID
		for i := range uint32(16) {
			ids = append(ids, chunk.ID{File: idA.File, Index: 256 + i}) // in a new directory
		}
		var files, directories, commits atomic.Int32
		m.Fails(func(step disktest.Step) error {
			if n := map[disktest.Op]*atomic.Int32{disktest.OpSync: &files, disktest.OpSyncDir: &directories, disktest.OpCommit: &commits}[step.Op]; n != nil {
				n.Add(1)
			}
			return nil
		})
		if prepared(t, s, ids...); files.Load()+directories.Load() > 0 || commits.Load() != 1 {
			t.Errorf("creation: %d syncs of files, %d of directories, %d commits", files.Load(), directories.Load(), commits.Load())
		}
		if checkpointed(t, s); directories.Load() != 3 || commits.Load() != 2 {
			t.Errorf("after a checkpoint: %d syncs of directories, %d commits", directories.Load(), commits.Load())
		}
	})
}

// promises are the ways in which a write to a new file becomes durable.
var promises = map[string]func(*Store) error{
	"flush": func(s *Store) error { return s.Flush(idA.File, 1) },
	"clean": func(s *Store) error {
		return s.MarkClean(idA.File, 1, []storeapi.ChunkVersion{{Index: idA.Index, Version: 1}})
	},
	"checkpoint": func(s *Store) error { return s.checkpoint() },
	"close":      (*Store).Close,
	"flush after writeback": func(s *Store) error {
		if err := s.syncUnsettled(s.lookup(idA).top()); err != nil {
			return err
		}
		return s.Flush(idA.File, 1)
	},
}

// newFileRun is a store with a write to a new file.
type newFileRun struct {
	t    *testing.T
	m    *disktest.Mem
	s    *Store
	data []byte
}

func startNewFileRun(t *testing.T, seed uint64, bypass bool) *newFileRun {
	r := &newFileRun{t: t, m: disktest.NewMem(seed), data: pattern(seed, 2*bs)}
	must(t, Create(r.m, "cs"))
	r.s = opened(t, r.m, "cs", Options{InternalJournal: journalSize, Bypass: func() bool { return bypass }})
	r.m.Forgets(seed%2 == 0)
	prepared(t, r.s, idA)
	must(t, write(r.s, idA, firstAccess, 0, r.data))
	return r
}

// restart ends the process, and lets further ones die at each step of their start.
func (r *newFileRun) restart(power bool) {
	r.m.Restart(power)
	_ = r.s.Close() // too late to save anything
	sum, err := Check(r.m, "cs", func(Problem) {})
	if must(r.t, err); sum.Damaged > 0 {
		r.t.Errorf("check: %+v", sum)
	}
	for steps := range 200 {
		r.m.Dies(steps + 1)
		if r.s, err = Open(r.m, "cs", Options{InternalJournal: journalSize}); err == nil {
			_ = r.s.Close() // it may die in this
		}
		if r.m.Restart(power && steps%3 == 0); err == nil {
			break
		}
	}
	r.s = opened(r.t, r.m, "cs", Options{})
}

// wantData clears the replica, and checks that it is readable and has a promised write.
func (r *newFileRun) wantData(promised bool) {
	defer func() { must(r.t, r.s.Close()) }()
	at := firstAccess
	if have := inventory(r.s)[idA]; have.State != InSync || have.Damaged {
		r.t.Fatalf("the replica is %+v", have)
	} else if have.Unverified != Sound {
		at.Version++
		must(r.t, r.s.ClearUnverified(idA, at.Version, 1, false, nobody))
	}
	if _, err := readAll(r.s, idA, at, 0, 2*bs); promised {
		wantBytes(r.t, r.s, idA, at, 0, r.data)
	} else {
		must(r.t, err)
	}
}

func TestAPowerCutKeepsWhatWasPromisedOfANewFile(t *testing.T) {
	effort.Slow(t)
	for name, promise := range promises {
		for _, bypass := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", bypass ", bypass), func(t *testing.T) {
				for step, done := uint64(1), false; !done; step++ {
					for seed := range effort.Seeds(t, 2) {
						r := startNewFileRun(t, 2*step+seed, bypass)
						r.m.Dies(int(step))
						done = promise(r.s) == nil
						r.restart(true)
						r.wantData(done)
					}
				}
			})
		}
	}
}

func TestAKilledProcessLosesNoWriteToANewFile(t *testing.T) {
	r := startNewFileRun(t, 2, true)
	r.restart(false)
	r.wantData(true)
}

func TestAClosedStoreHasNoProvisionalFiles(t *testing.T) {
	r := startNewFileRun(t, 2, false)
	other := chunk.ID{File: idA.File, Index: 100}
	prepared(t, r.s, other)
	must(t, r.s.Remove([]chunk.ID{other}))
	must(t, r.s.Close())
	was, err := readState(r.m, "cs")
	if must(t, err); len(was.provisional) > 0 { // an earlier release would refuse the store
		t.Errorf("marks: %v", was.provisional)
	}
}

func TestANewFileWhoseDirectoryCannotBeSyncedFailsItsFlush(t *testing.T) {
	r := startNewFileRun(t, 2, true)
	defer r.s.Close()
	r.m.Fails(func(step disktest.Step) error {
		if step.Op == disktest.OpSyncDir {
			return disk.ErrIO
		}
		return nil
	})
	for range 2 {
		wantErr(t, r.s.Flush(idA.File, 1), storeapi.ErrIO)
	}
}

func TestANewFileThatCannotBeReplacedAfterAPowerCutIsNotTrusted(t *testing.T) {
	r := startNewFileRun(t, 2, false)
	must(t, r.s.syncUnsettled(r.s.lookup(idA).top()))
	name, directory := r.s.layerName(idA, 1), r.s.directoryOf(idA)
	must(t, r.s.directories.sync([]string{directory})[directory])
	r.m.Restart(true)
	_ = r.s.Close() // too late to save anything
	r.m.Fails(func(step disktest.Step) error {
		if step.Op == disktest.OpRemove && step.Name == name {
			return disk.ErrIO
		}
		return nil
	})
	s := opened(t, r.m, "cs", Options{InternalJournal: journalSize})
	defer s.Close()
	if have := inventory(s)[idA]; have.State != Stale || !have.Damaged {
		t.Errorf("the replica is %+v", have)
	}
}

func TestLoadingALayerDoesNotWaitToSettleAnother(t *testing.T) {
	r := startNewFileRun(t, 2, false)
	defer r.s.Close()
	l := r.s.lookup(idA).top()
	must(t, r.s.syncUnsettled(l)) // as in the middle of a checkpoint
	r.s.cache.mu.Lock()
	r.s.cache.maxTables = r.s.cache.tables.Load() - 1
	r.s.cache.mu.Unlock()
	if r.s.trimCache(); !l.provisional.Load() {
		t.Error("the eviction has settled the file")
	}
	checkpointed(t, r.s)
	if r.s.trimCache(); r.s.cache.tables.Load() != 0 {
		t.Error("the table of a settled file was not evicted")
	}
}

func TestAReplicaThatIsCreatedForAWriteNeedsOneTransaction(t *testing.T) {
	r := startNewFileRun(t, 2, false)
	id := chunk.ID{File: idA.File, Index: 100}
	var commits atomic.Int32
	r.m.Fails(func(step disktest.Step) error {
		if step.Op == disktest.OpCommit {
			commits.Add(1)
		}
		return nil
	})
	p := preparation(id)
	p.ForWrite = true
	must(t, r.s.Prepare([]Preparation{p})[0])
	must(t, write(r.s, id, firstAccess, 0, r.data))
	if must(t, r.s.Flush(id.File, 1)); commits.Load() != 1 {
		t.Errorf("%d transactions", commits.Load())
	}
	r.restart(true)
	defer r.s.Close()
	if have := inventory(r.s)[id]; have.Unverified != MachineDied || have.Unused {
		t.Fatalf("after a power cut, the replica is %+v", have)
	}
	must(t, r.s.ClearUnverified(id, 2, 1, false, nobody))
	wantBytes(t, r.s, id, storeapi.Access{Epoch: 1, Version: 2, Layer: 1}, 0, r.data)
}

func TestWritesAfterASnapshotSyncNoFile(t *testing.T) {
	for _, chunks := range []uint32{4, 40} {
		m := disktest.NewMem(1)
		must(t, Create(m, "cs"))
		s := opened(t, m, "cs", Options{InternalJournal: 4 * journalSize})
		ids := filledChunks(t, s, chunks)
		markIdle(t, s, ids...)
		before, _ := s.JournalStats()
		ops := diskOps(m, func() {
			for _, id := range ids {
				must(t, write(s, id, inLayer(2), 0, pattern(2, bs)))
			}
		})
		if after, _ := s.JournalStats(); ops[disktest.OpSync] != int(after.Syncs-before.Syncs) || ops[disktest.OpSyncDir]+ops[disktest.OpCommit] > 0 {
			t.Errorf("%d chunks: %v", chunks, ops)
		}
		must(t, s.Close())
	}
}

// The second new layer finds the replica's mark in use.
func TestAPowerCutKeepsWhatWasFlushedToNewLayers(t *testing.T) {
	for seed := range uint64(4) {
		for step, done := 1, false; !done; step++ {
			r := startNewFileRun(t, seed, seed >= 2)
			if checkpointed(t, r.s); seed%2 == 1 {
				markIdle(t, r.s, idA)
			}
			r.m.Dies(step)
			flushed := uint32(1)
			for num := uint32(2); num <= 3 && write(r.s, idA, inLayer(num), num*bs, pattern(uint64(num), bs)) == nil && r.s.Flush(7, 1) == nil; num++ {
				flushed = num
			}
			done = flushed == 3
			r.m.Restart(true)
			_ = r.s.Close() // too late to save anything
			s := opened(t, r.m, "cs", Options{})
			if have := inventory(s)[idA]; have.Layer > 1 && have.Unverified == Sound {
				t.Fatalf("seed %d, step %d: a new layer without an entry in the activity log", seed, step)
			}
			must(t, s.ClearUnverified(idA, 1, 2, false, nobody))
			wantBytes(t, s, idA, inLayer(3), 0, r.data)
			for num := uint32(2); num <= flushed; num++ {
				wantBytes(t, s, idA, inLayer(num), num*bs, pattern(uint64(num), bs))
			}
			must(t, s.Close())
		}
	}
}

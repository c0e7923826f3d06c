package store

import (
	"errors"
	"slices"
	"sort"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

func TestAStepCoversAFixedNumberOfRuns(t *testing.T) {
	for name, test := range map[string]struct {
		runs, length uint32
		flushed      bool
		want         []uint32
	}{
		"few runs":      {runs: stepRuns - 1, length: 1},
		"one long run":  {runs: 1, length: 8000},
		"single blocks": {runs: 2*stepRuns + 9, length: 1, want: []uint32{2*stepRuns - 1, 4*stepRuns - 1}},
		"longer runs":   {runs: stepRuns, length: 3, want: []uint32{4*stepRuns - 1}},
		"a flush waits": {runs: stepRuns, length: 1, flushed: true},
	} {
		var b backlog
		for run := range test.runs {
			b.add(run*(test.length+1), test.length, 16384, true)
		}
		b.work.flushed = test.flushed
		if got := b.steps(); !slices.Equal(got, test.want) {
			t.Errorf("%s: steps end at %v, want %v", name, got, test.want)
		}
	}
}

// scatteredStore has a fast disk, and journaled writes for two steps in each chunk.
func scatteredStore(t *testing.T, ids ...chunk.ID) (*Store, *disktest.Mem) {
	s, m := memStore(t)
	must(t, s.Close())
	s = opened(t, m, "cs", Options{InternalJournal: 8 << 20, Bypass: func() bool { return false }})
	t.Cleanup(func() { _ = s.Close() })
	s.writeback.limit.seeks.Store(fastSeeks)
	for _, id := range ids {
		p := preparation(id)
		p.Blocks = 4 * stepRuns * 2
		must(t, errors.Join(s.Prepare([]Preparation{p})...))
		for run := range uint32(2 * stepRuns) {
			must(t, write(s, id, access, 2*run*bs, pattern(1, bs)))
		}
	}
	return s, m
}

func TestACheckpointWritesBackOneFileAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ids := []chunk.ID{idA, idB}
		s, m := scatteredStore(t, ids...)
		var steps []disktest.Step
		m.Fails(func(step disktest.Step) error {
			if step.Op == disktest.OpAwait {
				steps = append(steps, step)
			}
			return nil
		})
		checkpointed(t, s)
		if len(steps) != 4 {
			t.Fatalf("steps: %v", steps)
		}
		for pair := range slices.Chunk(steps, 2) {
			if pair[0].Name != pair[1].Name || pair[0].Off+pair[0].Length != pair[1].Off || pair[1].Length != 2*stepRuns*bs {
				t.Errorf("steps: %v", steps)
			}
		}
		m.Forgets(true)
		s = cut(t, m, s, 1)
		for _, id := range ids {
			wantBytes(t, s, id, access, (4*stepRuns-2)*bs, pattern(1, bs))
		}
	})
}

// R8
func TestAFailedStepFailsItsReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := scatteredStore(t, idA)
		m.Fails(func(step disktest.Step) error {
			if step.Op == disktest.OpAwait {
				return disk.ErrIO
			}
			return nil
		})
		checkpointed(t, s)
		if err := s.Flush(idA.File, access.Epoch); !errors.Is(err, storeapi.ErrIO) {
			t.Errorf("a flush after the failed step returned %v", err)
		}
	})
}

// stalledFile counts its steps, which wait until the gate is closed.
type stalledFile struct {
	disk.File
	steps *atomic.Int64
	gate  chan struct{}
}

func (f stalledFile) AwaitWriteBack(int64, int64) error {
	f.steps.Add(1)
	<-f.gate
	return nil
}

func TestAStalledStepDelaysOtherFilesOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := scatteredStore(t, idA, idB)
		var steps, synced atomic.Int64
		gate, dirty := make(chan struct{}), s.takeDirty()
		defer synctest.Wait()
		defer close(gate)
		for _, l := range dirty {
			l.r.mu.Lock()
			l.f = stalledFile{l.f, &steps, gate}
			l.r.mu.Unlock()
		}
		go s.syncInBackground(dirty, func() { synced.Add(1) })
		time.Sleep(flushTime)
		if synctest.Wait(); steps.Load() != 1 || synced.Load() != 1 {
			t.Errorf("%d steps have begun and %d files are synced, want 1 and 1", steps.Load(), synced.Load())
		}
	})
}

func TestWritersGetJournalSpaceWithEachStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := scatteredStore(t, idA)
		var room []int
		m.Fails(func(step disktest.Step) error {
			if step.Op == disktest.OpAwait {
				room = append(room, sort.Search(8<<20, func(n int) bool { return !s.journal.HasRoom(int64(n)) }))
			}
			return nil
		})
		checkpointed(t, s)
		if len(room) != 2 || room[1] < room[0]+1<<19 {
			t.Errorf("before each step, writers may take %v bytes", room)
		}
	})
}

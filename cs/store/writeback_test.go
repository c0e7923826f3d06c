package store

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

func TestABacklogCountsBlocksOnceAndASeekForEachRun(t *testing.T) {
	var b backlog
	for _, c := range []struct {
		what     string
		first, n uint32
		cached   bool
		want     load
	}{
		{"the first write", 10, 2, true, load{fileSeeks + 2, 2 * bs}},
		{"the same blocks", 10, 2, true, load{}},
		{"the next blocks", 12, 3, true, load{0, 3 * bs}},
		{"other blocks", 100, 1, true, load{1, bs}},
		{"a direct write on another page of the table", tablePage, 32, false, load{1, 0}},
	} {
		if got := b.add(c.first, c.n, 2*tablePage, c.cached); got != c.want {
			t.Errorf("%s add %+v, want %+v", c.what, got, c.want)
		}
	}
}

func TestTheLimitFollowsTheSpeedOfTheDisk(t *testing.T) {
	var w writeback
	w.init()
	for _, disk := range []struct {
		name      string
		seek      time.Duration
		perSecond float64
	}{{"SSD", 20 * time.Microsecond, 1e9}, {"rotating disk", 8 * time.Millisecond, 150e6}, {"SSD again", 20 * time.Microsecond, 1e9}} {
		takes := func(l load) time.Duration {
			return time.Duration(l.seeks)*disk.seek + time.Duration(float64(l.bytes)/disk.perSecond*1e9)
		}
		random := func() load {
			n := min(w.limit.seeks.Load(), w.limit.bytes.Load()/bs)
			return load{n, n * bs}
		}
		sequential := func() load { return load{4, w.limit.bytes.Load()} }
		for name, full := range map[string]func() load{"random": random, "sequential": sequential} {
			for range 20 {
				half := load{full().seeks / 2, full().bytes / 2}
				w.learn(half, takes(half))
			}
			if took := takes(full()); took < flushTime/2 || took > flushTime*3/2 {
				t.Errorf("%s, %s writes: a flush at the limit takes %v", disk.name, name, took)
			}
		}
		limit := w.limit.get()
		if w.learn(load{3, bs}, flushTime); w.limit.get() != limit {
			t.Errorf("%s: one slow sync has changed the limit from %+v to %+v", disk.name, limit, w.limit.get())
		}
	}
}

// scatter writes every other block of the replica, and returns how long that took.
func scatter(t *testing.T, s *Store) time.Duration {
	begin := time.Now()
	for block := uint32(0); block < testBlocks; block += 2 {
		must(t, write(s, idA, access, block*bs, pattern(uint64(block), bs)))
	}
	return time.Since(begin)
}

func TestWritesAreSyncedWithoutAFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := memStore(t, idA)
		scatter(t, s)
		time.Sleep(time.Second)
		if pressure := s.flushedPressure(); pressure >= writebackAt {
			t.Errorf("the pressure stays at %.2f", pressure)
		}
		m.Forgets(true)
		wantBytes(t, cut(t, m, s, 1), idA, access, 0, pattern(0, bs))
	})
}

func TestWritersWaitForADiskThatFallsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := memStore(t, idA)
		s.writeback.limit.add(load{seeks: leastLimit.seeks - firstLimit.seeks})
		for range parallelSyncs { // no sync can begin
			s.syncs <- struct{}{}
		}
		took := make(chan time.Duration)
		go func() { took <- scatter(t, s) }()
		const stalled = 5*maxDelay + time.Microsecond
		time.Sleep(stalled)
		before := s.Writeback()
		time.Sleep(maxDelay)
		if wrote := s.Writeback().Bytes - before.Bytes; wrote != bs {
			t.Errorf("%d bytes were written within the longest wait, want one write", wrote)
		}
		if pressure := s.flushedPressure(); pressure < 1 || pressure > 1.2 || s.Ready(idA, 1, 0, bs) {
			t.Errorf("at a pressure of %.2f, a write is ready: %t", pressure, s.Ready(idA, 1, 0, bs))
		}
		if delay := s.delay(s.file(8, true)); delay == 0 {
			t.Error("another volume may exceed the limit")
		}
		wantBytes(t, s, idA, access, 0, pattern(0, bs)) // reads go on
		for range parallelSyncs {
			<-s.syncs
		}
		if took := <-took; took < stalled || took > stalled+2*maxDelay {
			t.Errorf("the writes took %v", took)
		}
	})
}

func TestOnlyTheVolumeThatWritesIsPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := memStore(t, idA)
		s.writeback.flushed.add(load{seeks: firstLimit.seeks * 3 / 4})
		must(t, write(s, idA, access, 0, pattern(1, bs)))
		if busy, idle := s.delay(s.file(7, false)), s.delay(s.file(8, true)); busy == 0 || idle != 0 {
			t.Errorf("the volume that has written waits %v, and another one %v", busy, idle)
		}
	})
}

// gatedFile counts its syncs, which wait until the gate is closed.
type gatedFile struct {
	disk.File
	syncs *atomic.Int64
	gate  chan struct{}
}

func (f gatedFile) Sync() error {
	f.syncs.Add(1)
	<-f.gate
	return f.File.Sync()
}

func TestOnlyAFastDiskSyncsManySmallBacklogsAtOnce(t *testing.T) {
	const files = manySyncs + 1
	for name, test := range map[string]struct {
		seeks, want int64
		bytes       int
	}{
		"small backlogs": {fastSeeks, manySyncs, bs},
		"large backlogs": {fastSeeks, parallelSyncs - 1, smallBacklog + bs},
		"slow disk":      {fastSeeks - 1, 1, bs},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, m := memStore(t)
			s.writeback.limit.seeks.Store(test.seeks)
			var syncs atomic.Int64
			gate, data := make(chan struct{}), pattern(1, test.bytes)
			for i := range uint32(files) {
				id := chunk.ID{File: idA.File, Index: i}
				prepared(t, s, id)
				must(t, write(s, id, access, 0, data))
				l := s.lookup(id).top()
				l.r.mu.Lock()
				l.f = gatedFile{l.f, &syncs, gate}
				l.r.mu.Unlock()
			}
			go s.syncInBackground(s.takeDirty(), func() {})
			synctest.Wait()
			if n := syncs.Load(); n != test.want || len(s.syncs) == parallelSyncs {
				t.Errorf("%s: %d syncs take %d slots, want %d syncs and a free slot", name, n, len(s.syncs), test.want)
			}
			close(gate)
			synctest.Wait()
			m.Forgets(true)
			s = cut(t, m, s, 1)
			for i := range uint32(files) {
				wantBytes(t, s, chunk.ID{File: idA.File, Index: i}, access, 0, data)
			}
		})
	}
}

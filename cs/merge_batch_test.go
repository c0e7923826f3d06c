package cs

import (
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// mergeTime is how long a merge of slowMerges takes, whatever runs beside it.
const mergeTime = 100 * time.Millisecond

// slowMerges is a store with replicas to merge.
type slowMerges struct {
	Engine
	room int // for so many merges at once; 0: for all

	mu            sync.Mutex
	left          map[chunk.ID]bool
	running, most int
}

func (e *slowMerges) Unmerged(uint64) (ready []chunk.ID, waiting int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for id := range e.left {
		ready = append(ready, id)
	}
	return ready, 0
}

func (e *slowMerges) Merge(id chunk.ID, _ func(int) error) error {
	e.mu.Lock()
	e.running++
	e.most = max(e.most, e.running)
	e.mu.Unlock()
	time.Sleep(mergeTime / 2)
	e.mu.Lock()
	fits := e.room == 0 || e.running <= e.room
	e.mu.Unlock()
	time.Sleep(mergeTime / 2)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.running--; !fits {
		return storeapi.ErrNoSpace
	}
	delete(e.left, id)
	return nil
}

func TestReplicasAreMergedInBatches(t *testing.T) {
	const turn = mergeShare * mergeTime
	const restedBatches = int(overdueAfter/turn) + 1
	for name, c := range map[string]struct {
		replicas, room, batch int
		opsPerSecond          uint64
		want                  time.Duration
	}{
		"alone":          {replicas: 4 * idleBatch, batch: idleBatch, want: 4 * mergeTime},
		"on a full disk": {replicas: idleBatch, room: 1, batch: idleBatch, want: (1 + idleBatch) * mergeTime},
		"beside clients": {replicas: 4 * activeBatch, opsPerSecond: 20, batch: activeBatch, want: 3*turn + mergeTime},
		"falling behind": {replicas: (restedBatches + 10) * activeBatch, opsPerSecond: 20, batch: activeBatch,
			want: time.Duration(restedBatches)*turn + 10*mergeTime},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			e := &slowMerges{room: c.room, left: map[chunk.ID]bool{}}
			for i := range uint32(c.replicas) {
				e.left[chunk.ID{File: 1, Index: i}] = true
			}
			s := &Server{engine: e, chunkFiles: ampleChunkFiles, log: slog.New(slog.DiscardHandler), throttle: newThrottle(func() clientLoad {
				return clientLoad{ops: uint64(time.Since(began).Milliseconds()) * c.opsPerSecond / 1000}
			})}
			s.merger.init()
			time.Sleep(time.Second)
			started := time.Now()
			go s.merge(t.Context())
			for _, at := range []time.Duration{c.want - time.Millisecond, c.want} {
				time.Sleep(time.Until(started.Add(at)))
				synctest.Wait()
				if ready, _ := e.Unmerged(0); (len(ready) == 0) != (at == c.want) || e.most != c.batch {
					t.Errorf("%s: %d replicas are left after %v, and %d were merged at once", name, len(ready), at, e.most)
				}
			}
		})
	}
}

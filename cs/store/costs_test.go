package store

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/effort"
)

// markIdle takes replicas out of the activity log.
func markIdle(t *testing.T, s *Store, ids ...chunk.ID) {
	var chunks []storeapi.ChunkVersion
	for _, id := range ids {
		chunks = append(chunks, storeapi.ChunkVersion{Index: id.Index, Version: 1})
	}
	must(t, s.MarkClean(7, 1, chunks))
}

// costRun is a store on a fast disk, whose chunks each have their first block.
type costRun struct {
	*testing.T
	s   *Store
	m   *disktest.Mem
	ids []chunk.ID
}

func withChunks(t *testing.T, chunks int, test func(costRun)) {
	synctest.Test(t, func(t *testing.T) {
		m := disktest.NewMem(1)
		must(t, Create(m, "cs"))
		s := opened(t, m, "cs", Options{MaxFiles: 10 << 10, InternalJournal: InternalJournal})
		defer s.Close()
		s.writeback.limit.add(maxLimit.minus(firstLimit))
		ids := filledChunks(t, s, uint32(chunks))
		must(t, s.Flush(7, 1)) // ends the habit of rare flushes
		test(costRun{t, s, m, ids})
	})
}

// wantFlushes writes to random chunks, flushes after every 32 writes, and checks the syncs per
// write up to the end of a checkpoint. A transaction has two, and these writes share none.
func (r costRun) wantFlushes(limit float64, a storeapi.Access, writes int) {
	random, data := rand.New(rand.NewPCG(1, 1)), pattern(1, bs)
	ops := diskOps(r.m, func() {
		for i := range writes {
			if must(r, write(r.s, r.ids[random.IntN(len(r.ids))], a, 0, data)); i%32 == 31 {
				must(r, r.s.Flush(7, 1))
			}
		}
		checkpointed(r, r.s)
	})
	each := float64(ops[disktest.OpSync]+ops[disktest.OpSyncDir]+2*ops[disktest.OpCommit]) / float64(writes)
	r.Logf("%d chunks: %.2f flushes per write: %v", len(r.ids), each, ops)
	if each > limit || ops[disktest.OpOpen] > 0 {
		r.Errorf("want at most %v flushes per write, and no file opened", limit)
	}
}

// The larger store has more files than MostFiles. A checkpoint syncs each written file once.
func TestScatteredRequestsCostTheSameOnALargerDisk(t *testing.T) {
	effort.Slow(t)
	for _, chunks := range []int{240, 2400} {
		withChunks(t, chunks, func(r costRun) {
			r.wantFlushes(0.6, access, 2*chunks)
			data := pattern(1, bs)
			ops := diskOps(r.m, func() {
				for _, id := range r.ids {
					wantBytes(r, r.s, id, access, 0, data)
				}
			})
			if ops[disktest.OpRead] != chunks {
				r.Errorf("%d reads: %v", chunks, ops)
			}
		})
	}
}

// A new layer costs a sync of the journal, and one of its data.
func TestFlushesOfIdleChunksAfterASnapshot(t *testing.T) {
	for _, chunks := range []int{16, 160} {
		withChunks(t, chunks, func(r costRun) {
			markIdle(r.T, r.s, r.ids...)
			r.wantFlushes(0.25, inLayer(2), 12*chunks)
		})
	}
}

func TestAWriterThatNeverFlushesListsEachLayerOnce(t *testing.T) {
	withChunks(t, 1, func(r costRun) {
		replica := r.s.lookup(r.ids[0])
		for range 3 {
			must(r, write(r.s, r.ids[0], access, 0, pattern(2, 2*smallWrite*bs)))
			markIdle(r.T, r.s, r.ids...)
			checkpointed(r, r.s)
			replica.mu.Lock()
			replica.top().open().bypass.listed.Store(false) // as after an eviction
			replica.mu.Unlock()
		}
		if n := len(replica.file.bypassed); n != 1 {
			r.Errorf("the layer is listed %d times", n)
		}
	})
}

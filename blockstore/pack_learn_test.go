package blockstore

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/wire"
)

func TestReadsOfManyChunksLookUpPacksAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks = relearnBurst + 2*relearnRate
		k := newCluster(1, chunks*testChunk, 1, 1)
		k.meta.info.Effective.Encoding = "4+2"
		v, server := k.open(t, OpenOptions{}), k.servers[0]
		defer k.end(v)
		eachChunk := func(request func(*Volume, int64, uint64) error) (lookups int) {
			for index := range int64(chunks) {
				if err := request(v, index*testChunk, 1); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			server.set(func() { lookups = server.ops[wire.OpOwnTable] })
			return lookups
		}
		eachChunk(write)
		readAfter := func(pause time.Duration, want int) {
			time.Sleep(pause)
			if lookups := eachChunk(holds); lookups != want {
				t.Errorf("after %v: %d lookups in total, want %d", pause, lookups, want)
			}
		}
		readAfter(0, chunks)
		readAfter(relearnAfter, chunks+relearnBurst)
		readAfter(time.Second, chunks+relearnBurst+relearnRate)
	})
}

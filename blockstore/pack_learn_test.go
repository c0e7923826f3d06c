package blockstore

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/wire"
)

func TestReadsOfManyChunksLookUpPacksAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks = learnBurst + 2*learnRate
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
		for _, want := range []int{learnBurst, learnBurst + learnRate, chunks, chunks} {
			if lookups := eachChunk(holds); lookups != want {
				t.Errorf("%d lookups, want %d", lookups, want)
			}
			time.Sleep(time.Second)
		}
	})
}

package blockstore

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAnAbsentServerLeavesOnlyTheChunksThatChange(t *testing.T) {
	for _, chunks := range []int64{8, 80} {
		synctest.Test(t, func(t *testing.T) {
			k := newCluster(3, chunks*testChunk, 3, 2)
			v := k.open(t, OpenOptions{})
			defer k.end(v)
			want := func(err error, degraded ...int64) {
				t.Helper()
				var got []int64
				for i := range chunks {
					if len(k.insync(uint32(i))) < 3 {
						got = append(got, i)
					}
				}
				if err != nil || !slices.Equal(got, degraded) {
					t.Fatalf("of %d chunks, %v lack a replica, want %v: %v", chunks, got, degraded, err)
				}
			}
			var err error
			for i := range chunks {
				err = errors.Join(err, write(v, i*testChunk, 1))
			}
			want(errors.Join(err, flush(v)))
			time.Sleep(time.Minute) // until no chunk is open
			want(write(v, testChunk, 2))
			k.servers[0].kill(true)
			want(flush(v), 1)
			for i := int64(2); i < chunks; i++ {
				want(holds(v, i*testChunk, 1), 1)
			}
			want(errors.Join(write(v, 5*testChunk, 3), flush(v)), 1, 5)
			k.back(k.servers[0])
			time.Sleep(2 * redialInterval)
			k.meta.rebuild(func() {})
			want(errors.Join(write(v, 6*testChunk, 4), flush(v), k.differences()))
		})
	}
}

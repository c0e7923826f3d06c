package blockstore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

const largeChunks = 4096

// slowAllocations delays allocations.
type slowAllocations struct {
	*fakeMeta
	delay time.Duration
}

func (m *slowAllocations) Allocate(ctx context.Context, in *metapb.AllocateRequest, _ ...grpc.CallOption) (*metapb.AllocateReply, error) {
	time.Sleep(m.delay)
	return m.fakeMeta.Allocate(ctx, in)
}

// onLargeVolume runs a test on an empty volume of largeChunks chunks.
func onLargeVolume(t *testing.T, m *slowAllocations, test func(*testing.T, *cluster, *Volume)) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, largeChunks*testChunk, 3, 2)
		m.fakeMeta = k.meta
		c, err := New(Config{Meta: m, Identity: Identity{ID: [16]byte{1}, Incarnation: 1}, Dial: k.dialer(1)})
		if err != nil {
			t.Fatal(err)
		}
		v, err := c.Open(t.Context(), "/demo", OpenOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer k.end(v)
		test(t, k, v)
	})
}

// touch writes one block to each of n chunks, 32 at a time.
func touch(t *testing.T, v *Volume, n int, index func(i int) int) {
	t.Helper()
	data := blocktest.Bytes(1, block.Size)
	for i := 0; i < n; {
		var writes []*async
		for ; i < n && len(writes) < 32; i++ {
			writes = append(writes, submit(v, blocktest.Write(int64(index(i))*testChunk, data)))
		}
		for _, w := range writes {
			if !w.within(time.Minute) || w.Err != nil {
				t.Fatalf("a write has not succeeded: %v", w.Err)
			}
		}
	}
}

func TestAllocationsOverlapAndAreReportedWhenTheyStall(t *testing.T) {
	onLargeVolume(t, &slowAllocations{delay: 2 * tellStalled}, func(t *testing.T, _ *cluster, v *Volume) {
		first := submit(v, blocktest.Write(0, make([]byte, block.Size)))
		synctest.Wait()
		second := submit(v, blocktest.Write(9*testChunk, make([]byte, block.Size)))
		time.Sleep(tellStalled)
		if ms, _ := v.stalled(); int64(ms) != tellStalled.Milliseconds() || v.inRepair.len() != 0 {
			t.Errorf("stalled for %d ms, with %d chunks in repair", ms, v.inRepair.len())
		}
		if !first.within(tellStalled+time.Second) || !second.within(time.Second) {
			t.Error("one allocation has waited for the other")
		}
	})
}

func TestManyOpenChunksAreClosedInCallsThatMeetTheirDeadline(t *testing.T) {
	const chunks = 2048
	onLargeVolume(t, &slowAllocations{}, func(t *testing.T, k *cluster, v *Volume) {
		touch(t, v, chunks, func(i int) int { return 2 * i })
		for _, s := range k.servers {
			s.set(func() {
				s.delay = func(w *wire.Call) time.Duration {
					if w.Op != wire.OpMarkClean {
						return 0
					}
					list, _ := wire.DecodeChunkVersions(w.Body)
					return time.Duration(len(list)) * 16 * time.Millisecond // two syncs of a rotating disk
				}
			})
		}
		if err := v.Close(); err != nil {
			t.Error(err)
		}
	})
}

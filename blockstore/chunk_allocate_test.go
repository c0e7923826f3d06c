package blockstore

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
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

// slowAllocations delays allocations, and counts the chunks that are requested in advance.
type slowAllocations struct {
	*fakeMeta
	delay   time.Duration
	ignores bool // like a leader of an earlier version
	ahead   atomic.Int64
}

func (m *slowAllocations) Allocate(ctx context.Context, in *metapb.AllocateRequest, _ ...grpc.CallOption) (*metapb.AllocateReply, error) {
	time.Sleep(m.delay)
	if m.ahead.Add(int64(len(in.Ahead))); m.ignores {
		in.Ahead = nil
	}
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

// anywhere returns random chunks in the first half of the volume.
func anywhere() func(int) int {
	r := rand.New(rand.NewPCG(1, 2))
	return func(int) int { return r.IntN(largeChunks / 2) }
}

func TestARandomWriterGetsABoundedNumberOfChunksInAdvance(t *testing.T) {
	const writes = 640
	m := &slowAllocations{delay: 5 * time.Millisecond}
	onLargeVolume(t, m, func(t *testing.T, k *cluster, v *Volume) {
		touch(t, v, writes, anywhere())
		time.Sleep(time.Minute)
		if n := m.ahead.Load(); n < writes/4 || n > 2*writes {
			t.Errorf("%d chunks were allocated in advance for %d writes", n, writes)
		}
		extents, err := v.Extents(t.Context(), 0, v.Size(), largeChunks)
		data := int64(0)
		for _, e := range extents {
			if e.Allocated {
				data += e.Length
			}
		}
		if err != nil || data == 0 || data > writes*block.Size {
			t.Errorf("the block status shows %d bytes of data: %v", data, err)
		}
		touch(t, v, 4*writes, anywhere())
		if n := v.chunks.Load(); n > largeChunks/2+allocateAhead {
			t.Errorf("%d chunks exist, so some are outside the range that was written", n)
		}
	})
}

func TestOrdinaryWritersGetNoScatteredChunks(t *testing.T) {
	for name, write := range map[string]func(*testing.T, *Volume){
		"mkfs":          func(t *testing.T, v *Volume) { touch(t, v, 1024, func(i int) int { return i%512*8 + i/512*4 }) },
		"a short burst": func(t *testing.T, v *Volume) { touch(t, v, scatterEvidence, anywhere()) },
		"many bursts": func(t *testing.T, v *Volume) {
			for i, next := 0, anywhere(); i < 20; i++ {
				touch(t, v, 32, next)
				time.Sleep(5 * time.Second)
			}
		},
	} {
		m := &slowAllocations{delay: 5 * time.Millisecond}
		onLargeVolume(t, m, func(t *testing.T, _ *cluster, v *Volume) {
			if write(t, v); m.ahead.Load() != 0 {
				t.Errorf("%s: %d chunks were allocated in advance", name, m.ahead.Load())
			}
		})
	}
}

func TestSlowOrUnwillingLeadersAreAskedForLittleInAdvance(t *testing.T) {
	for _, m := range []*slowAllocations{{delay: 2 * scatterLatency}, {delay: time.Millisecond, ignores: true}} {
		onLargeVolume(t, m, func(t *testing.T, _ *cluster, v *Volume) {
			if touch(t, v, 640, anywhere()); m.ahead.Load() > 640/8 {
				t.Errorf("%d chunks were requested in advance", m.ahead.Load())
			}
		})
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

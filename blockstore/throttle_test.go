package blockstore

import (
	"bytes"
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/metapb"
)

// limit sets the limits of the volume, as set-attr does.
func (k *cluster) limit(a *metapb.Attributes) {
	k.meta.set(func() {
		was := k.meta.info.Effective
		k.meta.info.Effective = &metapb.Attributes{ReplicasNorm: was.ReplicasNorm, ReplicasMin: was.ReplicasMin, ChunkSize: was.ChunkSize}
		proto.Merge(k.meta.info.Effective, a)
	})
}

// limited runs a test in virtual time on a volume that was opened with limits.
func limited(t *testing.T, a *metapb.Attributes, test func(*testing.T, *cluster, *Volume)) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		k.limit(a)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		test(t, k, v)
	})
}

// readers keeps reads in flight until the volume is closed.
type readers struct{ done atomic.Int64 }

func startReaders(v *Volume, depth int, size int64) *readers {
	rs := &readers{}
	rs.start(v, depth, size)
	return rs
}

func (rs *readers) start(v block.Device, depth int, size int64) {
	for range depth {
		go func() {
			for r := blocktest.Read(testChunk, size); ; rs.done.Add(1) {
				if blocktest.Do(v, r); r.Err != nil {
					return
				}
			}
		}()
	}
}

// wantRate checks the reads per second over a period, to within 2 %.
func (rs *readers) wantRate(t *testing.T, period time.Duration, want float64) {
	t.Helper()
	before := rs.done.Load()
	time.Sleep(period)
	if got := float64(rs.done.Load()-before) / period.Seconds(); math.Abs(got-want) > 0.02*want {
		t.Errorf("%.1f reads per second, want %.0f", got, want)
	}
}

func TestLimitsHold(t *testing.T) {
	for name, c := range map[string]struct {
		limits *metapb.Attributes
		depth  int
		size   int64
		want   float64
	}{
		"one at a time":       {&metapb.Attributes{MaxIops: 1000}, 1, 4096, 1000},
		"deep queue":          {&metapb.Attributes{MaxIops: 1000, MaxBandwidth: metapb.NoLimit}, 128, 4096, 1000},
		"bandwidth is lower":  {&metapb.Attributes{MaxIops: 1000, MaxBandwidth: 1 << 20}, 8, 4096, 256},
		"burst below average": {&metapb.Attributes{MaxIops: 500, BurstIops: 100, BurstBandwidth: 1 << 16}, 8, 4096, 500},
	} {
		t.Run(name, func(t *testing.T) {
			limited(t, c.limits, func(t *testing.T, _ *cluster, v *Volume) {
				startReaders(v, c.depth, c.size).wantRate(t, 5*time.Second, c.want)
			})
		})
	}
}

func TestABurstLastsAsLongAsConfiguredAndIsEarnedAgain(t *testing.T) {
	limited(t, &metapb.Attributes{MaxIops: 100, BurstIops: 500, BurstSeconds: 5}, func(t *testing.T, k *cluster, v *Volume) {
		rs := startReaders(v, 4, 4096)
		rs.wantRate(t, 5*time.Second, 500)
		rs.wantRate(t, 5*time.Second, 100)
	})
	limited(t, &metapb.Attributes{MaxIops: 100, BurstIops: 500, BurstSeconds: 1}, func(t *testing.T, k *cluster, v *Volume) {
		for range 2 {
			began := time.Now()
			for range 500 {
				blocktest.Must(t, v, blocktest.Read(testChunk, 512))
			}
			if took := time.Since(began); took < 900*time.Millisecond || took > time.Second {
				t.Errorf("a burst of 500 reads took %v", took)
			}
			time.Sleep(5 * time.Second)
		}
	})
}

func TestAChangeOfLimitsReachesAnOpenVolume(t *testing.T) {
	limited(t, &metapb.Attributes{}, func(t *testing.T, k *cluster, v *Volume) {
		k.limit(&metapb.Attributes{MaxIops: 1})
		time.Sleep(2 * renewInterval)
		queued := backlog(v, 100, nil)
		k.limit(&metapb.Attributes{MaxIops: metapb.NoLimit})
		if time.Sleep(2 * renewInterval); v.throttle.delayed.Load() < 90 || queued.requests.Load() != 100 || v.throttle.on.Load() {
			t.Errorf("%d of 100 requests were delayed, and %d are done", v.throttle.delayed.Load(), queued.requests.Load())
		}
		k.limit(&metapb.Attributes{MaxIops: 200})
		time.Sleep(2 * renewInterval)
		startReaders(v, 4, 4096).wantRate(t, 5*time.Second, 200)
	})
}

func TestSmallRequestsDoNotStarveALargeOne(t *testing.T) {
	limited(t, &metapb.Attributes{MaxBandwidth: 256 << 10}, func(t *testing.T, _ *cluster, v *Volume) {
		rs := startReaders(v, 16, 4096)
		time.Sleep(time.Second)
		if !submit(v, blocktest.Read(0, 1<<20)).within(300 * time.Millisecond) {
			t.Error("the large read has waited longer than for the reads before it")
		}
		rs.wantRate(t, 24*time.Second, 64*20/24.) // it is paid for afterward
	})
}

// submitter counts completed requests, and can be in a hurry.
type submitter struct {
	ignored
	hurries  atomic.Bool
	abandons atomic.Bool
	failure  atomic.Value
}

func (s *submitter) Hurries(*block.Request) bool { return s.hurries.Load() }

func (s *submitter) Abandons(*block.Request) bool { return s.abandons.Load() }

func (s *submitter) Complete(batch []*block.Request) {
	if err := batch[0].Err; err != nil {
		s.failure.CompareAndSwap(nil, &err)
	}
	s.ignored.Complete(batch)
}

// backlog submits writes of one block each.
func backlog(v *Volume, count int64, data []byte) *submitter {
	s := &submitter{}
	for i := range count {
		r := blocktest.Write(i*4096, append(data[:len(data):len(data)], make([]byte, 4096-len(data))...))
		r.Done = s
		v.Submit([]*block.Request{r})
	}
	return s
}

func TestOnlyRequestsOfUsersWait(t *testing.T) {
	limited(t, &metapb.Attributes{MaxIops: 1}, func(t *testing.T, k *cluster, v *Volume) {
		queued := backlog(v, 100, nil)
		time.Sleep(20*time.Second + time.Second/2)
		began := time.Now()
		blocktest.Must(t, v, &block.Request{Op: block.Flush})
		blocktest.Must(t, v, &block.Request{Op: block.Read})
		if err := v.do(t.Context(), blocktest.Read(0, 4096)); err != nil || time.Since(began) > 100*time.Millisecond {
			t.Errorf("a flush, a probe and an internal read took %v: %v", time.Since(began), err)
		}
		if ms, _ := v.stalled(); ms != 0 || v.gate.count() != 0 || !v.leaseValid() || queued.requests.Load() > 22 {
			t.Errorf("stalled for %d ms, %d writes for a snapshot to wait for, %d done", ms, v.gate.count(), queued.requests.Load())
		}
	})
}

func TestALimitDoesNotHoldUpTheEndOfAConnection(t *testing.T) {
	limited(t, &metapb.Attributes{MaxIops: 1}, func(t *testing.T, k *cluster, v *Volume) {
		staying, leaving := backlog(v, 5, nil), backlog(v, 100, nil)
		leaving.hurries.Store(true)
		if time.Sleep(3 * hurryInterval); leaving.requests.Load() != 100 || staying.requests.Load() > 1 {
			t.Errorf("%d hurried requests and %d others are done", leaving.requests.Load(), staying.requests.Load())
		}
		if time.Sleep(6 * time.Second); staying.requests.Load() != 5 {
			t.Errorf("the debt has let only %d requests start", staying.requests.Load())
		}
	})
}

func TestHangingUpDoesNotEscapeALimit(t *testing.T) {
	limited(t, &metapb.Attributes{MaxIops: 1}, func(t *testing.T, _ *cluster, v *Volume) {
		data := blocktest.Bytes(77, 4096)
		leaving := backlog(v, 100, data)
		leaving.abandons.Store(true)
		leaving.hurries.Store(true)
		time.Sleep(3 * hurryInterval)
		leaving.wantAbandoned(t, 100)
		last := blocktest.Read(99*4096, 4096)
		if blocktest.Must(t, v, last); bytes.Equal(last.Data, data) {
			t.Error("the last write has skipped the queue")
		}
	})
}

func (s *submitter) wantAbandoned(t *testing.T, requests int64) {
	t.Helper()
	if err, _ := s.failure.Load().(*error); err == nil || !errors.Is(*err, block.ErrAbandoned) || int64(s.requests.Load()) != requests {
		t.Errorf("%d requests have ended with %v, want %d with ErrAbandoned", s.requests.Load(), err, requests)
	}
}

func TestSuspendedLimitsResume(t *testing.T) {
	limited(t, &metapb.Attributes{MaxIops: 100}, func(t *testing.T, _ *cluster, v *Volume) {
		earlier := backlog(v, 200, nil)
		v.SuspendLimits(time.Second)
		later := backlog(v, 200, nil)
		if time.Sleep(hurryInterval); earlier.requests.Load() != 200 || later.requests.Load() != 200 {
			t.Errorf("%d earlier and %d later requests are done", earlier.requests.Load(), later.requests.Load())
		}
		time.Sleep(time.Second)
		startReaders(v, 4, 4096).wantRate(t, 5*time.Second, 100)
	})
}

func TestClosingWritesTheQueuedRequestsAtOnce(t *testing.T) {
	limited(t, &metapb.Attributes{MaxIops: 1}, func(t *testing.T, k *cluster, v *Volume) {
		queued, began := backlog(v, 100, blocktest.Bytes(7, 4096)), time.Now()
		if err := v.Close(); err != nil || queued.failure.Load() != nil || queued.requests.Load() != 100 || time.Since(began) > time.Second {
			t.Errorf("closed after %v with %d requests done: %v", time.Since(began), queued.requests.Load(), err)
		}
		next := k.open(t, OpenOptions{})
		defer k.end(next)
		if err := holds(next, 99*4096, 7); err != nil {
			t.Error(err)
		}
	})
}

func TestQueuedRequestsFailWithTheLease(t *testing.T) {
	limited(t, &metapb.Attributes{MaxIops: 1}, func(t *testing.T, k *cluster, v *Volume) {
		queued := backlog(v, 100, nil)
		v.loseLease("test")
		time.Sleep(2 * hurryInterval)
		if err, _ := queued.failure.Load().(*error); queued.requests.Load() != 100 || err == nil || !errors.Is(*err, block.ErrLostLease) {
			t.Errorf("%d requests have ended: %v", queued.requests.Load(), err)
		}
	})
}

// BenchmarkLimits measures single reads from servers that answer at once.
func BenchmarkLimits(b *testing.B) {
	v := mirrorVolume(b, new(int))
	batch := []*block.Request{{Op: block.Read, Length: 512, Data: make([]byte, 512), Done: new(ignored)}}
	run := func(name string, submit func([]*block.Request)) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				submit(batch)
			}
		})
	}
	run("without the check", func(batch []*block.Request) {
		if v.inflight.Add(int64(len(batch))); !v.closed.Load() {
			v.submit(batch)
		}
	})
	run("unlimited", v.Submit)
	(&cluster{meta: v.c.meta.(*fakeMeta)}).limit(&metapb.Attributes{MaxIops: metapb.MaxIOPSLimit})
	v.c.renew()
	run("below the limit", v.Submit)
}

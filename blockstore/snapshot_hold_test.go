package blockstore

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/wire"
	"pstorage/meta/rules"
)

// slow makes one server take its time with one kind of call.
func slow(s *fakeServer, op wire.Op, wait time.Duration) {
	s.set(func() {
		s.delay = func(w *wire.Call) time.Duration {
			if w.Op == op {
				return wait
			}
			return 0
		}
	})
}

// inFlightAtSnapshot: a write has reached two of three replicas when a snapshot is taken.
func inFlightAtSnapshot(t *testing.T, without rules.Set) error {
	k := newCluster(3, testSize, 3, 2)
	v := k.open(t, OpenOptions{leftOut: without})
	defer func() { k.end(v) }()
	if err := write(v, 0, 1); err != nil {
		return err
	}
	slow(k.servers[2], wire.OpWrite, time.Second)
	w := submit(v, blocktest.Write(0, blocktest.Bytes(2, 4096)))
	time.Sleep(time.Second / 2)
	layer, err := k.meta.take("snapshot")
	if err != nil {
		return err
	}
	was, err := k.frozen(layer)
	if err != nil {
		return err
	}
	time.Sleep(5 * time.Second)
	if !w.within(time.Second) {
		return errors.New("the write does not end")
	}
	return errors.Join(w.Err, k.unchanged(layer, was), holds(v, 0, 2))
}

// powerLostAfterSnapshot: all servers lose power when a snapshot has just been taken.
func powerLostAfterSnapshot(t *testing.T, without rules.Set) error {
	k := newCluster(3, testSize, 3, 2)
	v := k.open(t, OpenOptions{leftOut: without})
	defer func() { k.end(v) }()
	if err := write(v, 0, 1); err != nil {
		return err
	}
	layer, err := k.meta.take("snapshot")
	if err != nil {
		return err
	}
	was, err := k.frozen(layer)
	if err != nil {
		return err
	}
	for _, s := range k.servers {
		s.kill(true)
	}
	return k.unchanged(layer, was)
}

// A restore closes its volume when the snapshot is taken, possibly before the hold has its answer.
func TestClosingAfterASnapshotLogsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		k := newCluster(3, testSize, 3, 2)
		v, err := k.logging(t, slog.New(slog.NewTextHandler(&log, nil))).Open(t.Context(), "/demo", OpenOptions{})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		k.meta.orders.frozen = func() { time.Sleep(time.Second) } // delays the answer
		r := k.meta.request("snapshot")
		<-r.decided
		k.end(v)
		time.Sleep(time.Second)
		synctest.Wait()
		if text := log.String(); !r.taken || !strings.Contains(text, "closed during a snapshot") || strings.Contains(text, "level=WARN") {
			t.Errorf("taken: %v; log:\n%s", r.taken, text)
		}
	})
}

// Writes go on when a snapshot is taken, though none of its data can be flushed yet. The snapshot
// is shown when they are.
func TestWritesGoOnBeforeASnapshotIsFlushed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer func() { k.end(v) }()
		time.Sleep(time.Second)
		slow(k.servers[1], wire.OpFlush, 3*time.Second)
		r := k.meta.request("snapshot")
		<-r.decided
		if err := write(v, 0, 2); err != nil || !r.taken {
			t.Fatalf("taken: %v, %v", r.taken, err)
		}
		time.Sleep(time.Second)
		select {
		case <-r.shown:
			t.Error("it is shown before it is flushed")
		default:
		}
		<-r.shown
		was, err := k.frozen(r.layer)
		if err != nil || !bytes.Equal(was[0][0], blocktest.Bytes(1, block.Size)) {
			t.Errorf("the snapshot has something else: %v", err)
		}
		for _, s := range k.servers {
			s.kill(true)
		}
		if err := k.unchanged(r.layer, was); err != nil {
			t.Error(err)
		}
	})
}

// Leaders of an earlier version take a snapshot only when it is flushed.
func TestASnapshotIsFlushedFirstForALeaderOfBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		k.meta.orders.early = true
		v := k.written(t, OpenOptions{})
		defer func() { k.end(v) }()
		time.Sleep(time.Second)
		slow(k.servers[1], wire.OpFlush, time.Second)
		r := k.meta.request("snapshot")
		time.Sleep(time.Second / 2)
		select {
		case <-r.decided:
			t.Error("it is taken before it is flushed")
		default:
		}
		if <-r.decided; !r.taken {
			t.Error("it is not taken")
		}
	})
}

// takeAway gives the lease to another client, without telling the holder.
func (m *fakeMeta) takeAway() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.orders.deaf, m.holder = true, 99
}

// Whatever happens to the request for a snapshot, writes go on or fail in the end.
func TestAHoldEnds(t *testing.T) {
	for name, c := range map[string]struct {
		during func(k *cluster, v *Volume)
		want   error // of a write submitted meanwhile
		taken  bool
	}{
		"the reply is lost":        {func(k *cluster, _ *Volume) { k.meta.orders.lose = 3 }, nil, true},
		"another leads":            {func(k *cluster, _ *Volume) { k.meta.newLeader() }, nil, true},
		"a write hangs":            {func(k *cluster, _ *Volume) { slow(k.servers[0], wire.OpWrite, 9*time.Second) }, nil, false},
		"a server dies":            {func(k *cluster, _ *Volume) { k.servers[0].kill(false) }, nil, true},
		"the lease is another's":   {func(k *cluster, _ *Volume) { k.meta.takeAway() }, block.ErrLostLease, false},
		"the volume is closed":     {func(k *cluster, v *Volume) { k.meta.orders.deaf = true; go v.Close() }, block.ErrClosed, false},
		"the client is closed":     {func(k *cluster, v *Volume) { k.meta.orders.deaf = true; go v.c.Close() }, block.ErrClosed, false},
		"nobody leads for a while": {func(k *cluster, v *Volume) { k.meta.orders.deaf = true }, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newCluster(4, testSize, 3, 2)
				v := k.written(t, OpenOptions{})
				defer func() { k.end(v) }()
				time.Sleep(time.Second) // until the stream of orders is open
				c.during(k, v)
				hanging := submit(v, blocktest.Write(0, blocktest.Bytes(2, 4096)))
				time.Sleep(100 * time.Millisecond)
				r := k.meta.request("snapshot")
				time.Sleep(100 * time.Millisecond)
				w := submit(v, blocktest.Write(block.Size, blocktest.Bytes(3, 4096)))
				<-r.decided
				if name == "nobody leads for a while" {
					time.Sleep(3 * time.Second)
					if w.within(0) {
						t.Error("a write is done while it is not known whether the snapshot was taken")
					}
					k.meta.set(func() { k.meta.orders.deaf = false })
				}
				k.servers[0].set(func() { k.servers[0].delay = nil })
				if !w.within(30*time.Second) || !hanging.within(30*time.Second) {
					t.Fatal("a write does not end")
				}
				if !errors.Is(w.Err, c.want) || r.taken != c.taken {
					t.Errorf("the write: %v; taken: %v", w.Err, r.taken)
				}
			})
		})
	}
}

func TestReadsAndFlushesGoOnWhileWritesAreHeldBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer func() { k.end(v) }()
		k.meta.set(func() { k.meta.orders.deaf = true })
		r := k.meta.request("snapshot")
		time.Sleep(time.Second)
		var held []*async
		compare := blocktest.Compare(0, blocktest.Bytes(1, 4096), blocktest.Bytes(4, 4096))
		for _, w := range []*block.Request{blocktest.Write(block.Size, blocktest.Bytes(2, 4096)), blocktest.Zero(block.Discard, 2*block.Size, block.Size),
			blocktest.Zero(block.WriteZeroes, 3*block.Size, block.Size), compare} {
			held = append(held, submit(v, w))
		}
		if err := errors.Join(holds(v, 0, 1), flush(v)); err != nil {
			t.Error(err)
		}
		for _, w := range held {
			if w.within(0) {
				t.Errorf("a %v is done while writes are held back", w.Op)
			}
		}
		<-r.decided
		k.meta.set(func() { k.meta.orders.deaf = false })
		for _, w := range held {
			if !w.within(20*time.Second) || w.Err != nil {
				t.Errorf("%v afterwards: %v", w.Op, w.Err)
			}
		}
	})
}

// A failed write is on some replicas only. They are made equal before the layer is frozen.
func TestReplicasAreEqualInASnapshotAfterAFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(2, testSize, 2, 2)
		v := k.written(t, OpenOptions{})
		defer func() { k.end(v) }()
		k.servers[0].set(func() { k.servers[0].full = true })
		w := submit(v, blocktest.Write(block.Size, blocktest.Bytes(2, 4096)))
		layer, err := k.meta.take("snapshot")
		if err != nil {
			t.Fatal(err)
		}
		if !w.within(time.Minute) || !errors.Is(w.Err, block.ErrNoSpace) {
			t.Fatalf("the write: %v", w.Err)
		}
		if _, err := k.frozen(layer); err != nil {
			t.Error(err)
		}
	})
}

// If a snapshot's own flush finds a loss, the next flush of a user reports it.
func TestALossFoundByASnapshotIsToldToUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer func() { k.end(v) }()
		for _, s := range k.servers {
			s.kill(true)
		}
		k.back(k.servers...)
		r := k.meta.request("snapshot")
		<-r.decided
		time.Sleep(10 * time.Second)
		r = k.meta.request("another")
		<-r.decided
		if !r.taken {
			t.Error("the snapshot is not taken")
		}
		if err := flush(v); !errors.Is(err, block.ErrLostWrites) {
			t.Errorf("a flush after a loss: %v", err)
		}
		if err := flush(v); err != nil {
			t.Errorf("the flush after that: %v", err)
		}
	})
}

func TestALayerThatBeginsAmidWritesEndsTheVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.open(t, OpenOptions{})
		defer func() { k.end(v) }()
		slow(k.servers[0], wire.OpWrite, time.Second)
		w := submit(v, blocktest.Write(0, blocktest.Bytes(1, 4096)))
		v.switchLayer([]uint32{1, 2})
		if !w.within(time.Minute) || !v.lease.lost.Load() || v.layer.Load() != 1 {
			t.Errorf("lost %v, layer %d", v.lease.lost.Load(), v.layer.Load())
		}
	})
}

// A write that is held back must never be counted as in flight, not even for a moment. Otherwise
// the holder would find a write in flight when the layer changes, and give up the volume.
func TestWritesThatAreHeldBackAreNeverCounted(t *testing.T) {
	g := writeGate{progress: make(chan struct{}, 1)}
	g.shut(0)
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for range 20_000 {
				if g.enter(&block.Request{}) {
					t.Error("a write is let in while the gate is shut")
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { writers.Wait(); close(done) }()
	for {
		select {
		case <-done:
			return
		default:
		}
		if n := g.count(); n != 0 {
			t.Fatalf("%d writes count as under way", n)
		}
	}
}

// The next layer is created before writes are held back, but a snapshot does not wait long for
// that.
func TestTheNextLayerIsBegunWhileWritesGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer func() { k.end(v) }()
		time.Sleep(time.Second)
		var begun atomic.Int32
		for _, s := range k.servers {
			s.set(func() {
				s.fail = func(w *wire.Call) wire.Status {
					if w.Op == wire.OpBegin && w.Layer == v.layer.Load()+1 && !v.gate.isShut() {
						begun.Add(1)
					}
					return wire.OK
				}
			})
		}
		slow(k.servers[1], wire.OpBegin, 9*time.Second)
		asked := time.Now()
		r := k.meta.request("snapshot")
		<-r.decided
		if took := time.Since(asked); !r.taken || took > 2*beginLimit {
			t.Errorf("taken: %v, after %v", r.taken, took)
		}
		time.Sleep(10 * time.Second)
		if n := begun.Load(); n != 2 {
			t.Errorf("%d servers began it before writes were held back, 2 answer in time", n)
		}
	})
}

package wire

import (
	"bytes"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
)

// otherChunk belongs to another volume than testChunk.
var otherChunk = chunk.ID{File: 1026}

// slowDisk is an engine on which each write to testChunk takes a while, although it claims to be
// ready. Reads of otherChunk need a worker.
type slowDisk struct {
	store.Engine
	delay   atomic.Int64
	writing atomic.Int32

	mu   sync.Mutex
	peak int32 // maximum of writing
}

func (d *slowDisk) Write(id chunk.ID, a storeapi.Access, off uint32, data []byte, sums []uint32, sync bool) error {
	if id == testChunk {
		d.mu.Lock()
		d.peak = max(d.peak, d.writing.Add(1))
		d.mu.Unlock()
		defer d.writing.Add(-1)
		time.Sleep(time.Duration(d.delay.Load()))
	}
	return d.Engine.Write(id, a, off, data, sums, sync)
}

func (d *slowDisk) concurrency() int32 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.peak
}

func onSlowDisk(t *testing.T, delay time.Duration, f func(t *testing.T, b *bubble, d *slowDisk)) {
	inBubble(t, func(t *testing.T, b *bubble) {
		other := store.Preparation{ID: otherChunk, Blocks: testBlocks, Layers: []uint32{1, 2}, Epoch: 3, Version: 5, State: store.InSync}
		if err := errors.Join(b.engine.Prepare([]store.Preparation{other})...); err != nil {
			t.Fatal(err)
		}
		b.engine.SetBlock(true)
		d := &slowDisk{Engine: b.engine}
		d.delay.Store(int64(delay))
		b.server.cfg.Engine = d
		f(t, b, d)
	})
}

// startWrites sends writes that are not adjacent. All writes to one offset have the same data.
func startWrites(c interface{ Send([]*Call) }, count int, length uint32) collector {
	back := make(collector, count)
	made := map[uint32]*Call{}
	var calls []*Call
	for i := range uint32(count) {
		at := 2 * i * length % (testBlocks * chunk.BlockSize)
		if made[at] == nil {
			made[at] = writeCall(at, random(uint64(at), int(length)))
		}
		call := *made[at]
		call.Done = back
		calls = append(calls, &call)
	}
	c.Send(calls)
	return back
}

// useOtherVolume returns how long a ping and some requests for otherChunk take.
func useOtherVolume(t *testing.T, c *Conn) time.Duration {
	t.Helper()
	begin := time.Now()
	must(t, c, newCall(OpPing, 0, 0))
	for _, call := range []*Call{newCall(OpRead, 0, 4096), writeCall(0, make([]byte, 4096)), newCall(OpFlush, 0, 0)} {
		call.Chunk = otherChunk
		if call.Op == OpWrite {
			call.Sums[0] = chunk.BlockSum(otherChunk, 0, call.Data)
		}
		must(t, c, call)
	}
	return time.Since(begin)
}

func TestASlowDiskDelaysNoOtherVolume(t *testing.T) {
	for name, c := range map[string]struct {
		delay  time.Duration
		count  int
		length uint32
	}{
		"24 writes":        {50 * time.Millisecond, 24, 4096},
		"more than window": {50 * time.Millisecond, 1000, 4096},
		"large writes":     {50 * time.Millisecond, 128, MaxData},
		"short waits":      {2 * time.Millisecond, 1000, 4096},
	} {
		t.Run(name, func(t *testing.T) {
			onSlowDisk(t, c.delay, func(t *testing.T, b *bubble, d *slowDisk) {
				conn := b.dial(Hello{})
				defer conn.Close(nil)
				back := startWrites(conn, c.count, c.length)
				if took := useOtherVolume(t, conn); took > 15*time.Millisecond {
					t.Errorf("the first requests took %v", took)
				}
				for len(back) < c.count {
					if took := useOtherVolume(t, conn); took > 0 {
						t.Fatalf("later requests took %v", took)
					}
					if held := b.server.heldBytes.Load(); held > laneWindow+2*MaxPayload {
						t.Fatalf("the server holds %d bytes", held)
					}
					time.Sleep(c.delay / 2)
				}
				if n := d.concurrency(); n < 4 || n > laneWorkers+1 {
					t.Errorf("%d writes at once", n)
				}
				for range c.count {
					w := <-back
					if w.Err != nil || w.Status != OK || !bytes.Equal(must(t, conn, newCall(OpRead, w.Offset, w.Length)).Dst, w.Data) {
						t.Fatalf("write at %d: %v, %v, or other data", w.Offset, w.Status, w.Err)
					}
				}
			})
		})
	}
}

func TestInProcessWritesToASlowDiskRunConcurrently(t *testing.T) {
	onSlowDisk(t, 50*time.Millisecond, func(t *testing.T, b *bubble, _ *slowDisk) {
		n, err := b.server.ConnectInProcess(t.Context(), Hello{})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close(nil)
		begin, back := time.Now(), startWrites(n, 24, queueLeast)
		for range cap(back) {
			wantOK(t, back)
		}
		if took := time.Since(begin); took > 100*time.Millisecond {
			t.Errorf("the writes took %v", took)
		}
	})
}

func TestWritesAreInlineAgainWhenTheDiskIsFast(t *testing.T) {
	onSlowDisk(t, time.Second, func(t *testing.T, b *bubble, d *slowDisk) {
		c := b.dial(Hello{})
		defer c.Close(nil)
		wantOK(t, startWrites(c, 1, 4096))
		if !b.server.pace.slow(testChunk.File) || b.server.pace.slow(otherChunk.File) {
			t.Error("the slow volume was not identified")
		}
		d.delay.Store(0)
		for range 20 {
			wantOK(t, startWrites(c, 1, 4096))
		}
		if b.server.pace.slow(testChunk.File) {
			t.Error("the volume still counts as slow")
		}
	})
}

// R2session: the relieved goroutine's write ends before the new session begins, and queued writes
// are never applied.
func TestANewSessionWaitsForARelievedWrite(t *testing.T) {
	onSlowDisk(t, time.Second, func(t *testing.T, b *bubble, d *slowDisk) {
		for session, count := range []int{1, 1000} {
			old := b.dial(Hello{Session: uint64(2 * session)})
			back := startWrites(old, count, 4096)
			time.Sleep(100 * time.Millisecond)
			begin := time.Now()
			c := b.dial(Hello{Session: uint64(2*session + 1)})
			if n, took := d.writing.Load(), time.Since(begin); n != 0 || took > time.Second {
				t.Errorf("the new session began after %v, with %d writes in progress", took, n)
			}
			for range count {
				if call := <-back; !errors.Is(call.Err, ErrConn) {
					t.Fatalf("a write of the old session: %v", call.Err)
				}
			}
			c.Close(nil)
			synctest.Wait()
			if held := b.server.heldBytes.Load(); held != 0 {
				t.Errorf("the server still holds %d bytes", held)
			}
		}
	})
}

// An older client has no windows.
func TestTheServerStopsReadingAtItsLimit(t *testing.T) {
	onSlowDisk(t, time.Second, func(t *testing.T, b *bubble, _ *slowDisk) {
		nc := b.connect()
		if _, err := exchangeHello(nc, &Hello{}); err != nil {
			t.Fatal(err)
		}
		go nc.Write(bytes.Repeat(frame(1, writeCall(0, random(1, MaxData))), maxHeld/MaxData+4))
		synctest.Wait()
		if held := b.server.heldBytes.Load(); held > maxHeld || held < maxHeld-2*MaxData {
			t.Errorf("the server holds %d bytes", held)
		}
		nc.Close()
	})
}

func TestAConnectionMayEndWithinALargeWrite(t *testing.T) {
	onSlowDisk(t, 0, func(t *testing.T, b *bubble, d *slowDisk) {
		nc := b.connect()
		if _, err := exchangeHello(nc, &Hello{}); err != nil {
			t.Fatal(err)
		}
		if _, err := nc.Write(frame(1, writeCall(0, random(1, MaxData)))[:MaxData/2]); err != nil {
			t.Fatal(err)
		}
		b.dial(Hello{Session: 1}).Close(nil)
		synctest.Wait()
		if held := b.server.heldBytes.Load(); held != 0 || d.concurrency() != 0 {
			t.Errorf("the server holds %d bytes, or has applied the write", held)
		}
	})
}

// waitingTask reports that it has begun, and ends when it receives from end.
type waitingTask struct {
	file  uint64
	begun chan uint64
	end   chan struct{}
}

func (w waitingTask) run() {
	w.begun <- w.file
	<-w.end
}

func TestWorkersAreDividedAmongLanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, begun := workers{limit: 4}, make(chan uint64, 100)
		var ends [7]chan struct{}
		for file := range uint64(len(ends)) {
			ends[file] = make(chan struct{})
			defer close(ends[file])
			for range 10 {
				w.submit(laneKey{file: file}, waitingTask{file, begun, ends[file]})
			}
		}
		synctest.Wait()
		var running [len(ends)]int
		for len(begun) > 0 {
			running[<-begun]++
		}
		if running != [...]int{4, 1, 1, 1, 1, 0, 0} {
			t.Errorf("workers of each lane: %v", running)
		}
		for _, want := range []uint64{5, 6} {
			ends[0] <- struct{}{}
			if got := <-begun; got != want {
				t.Errorf("a free worker went to lane %d, want %d", got, want)
			}
		}
	})
}

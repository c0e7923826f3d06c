package wire

import (
	"bytes"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/storeapi"
)

// heldQueue is a read queue that completes its reads when the test says so. It refuses reads at
// refusedAt, and fails those at failedAt.
type heldQueue struct {
	b     *bubble
	mu    sync.Mutex
	reads []*storeapi.QueuedRead
}

const (
	refusedAt = 4096
	failedAt  = 8192
)

func (q *heldQueue) Start(reads []*storeapi.QueuedRead) []*storeapi.QueuedRead {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.DeleteFunc(reads, func(r *storeapi.QueuedRead) bool {
		if r.Off != refusedAt {
			q.reads = append(q.reads, r)
		}
		return r.Off != refusedAt
	})
}

// complete completes the reads in one batch, and returns their number.
func (q *heldQueue) complete() int {
	synctest.Wait()
	q.mu.Lock()
	reads := q.reads
	q.reads = nil
	q.mu.Unlock()
	for _, r := range reads {
		if r.Dst, r.Err = q.b.engine.Read(r.Chunk, r.Access, r.Off, r.Length, r.Codes, r.Dst); r.Off == failedAt {
			clear(r.Dst)
			r.Err = storeapi.ErrWouldBlock
		}
	}
	q.b.server.cold.complete(reads)
	return len(reads)
}

func withColdCache(t *testing.T, f func(t *testing.T, b *bubble, q *heldQueue)) {
	inBubble(t, func(t *testing.T, b *bubble) {
		q := &heldQueue{b: b}
		b.server.cold.queue = q
		b.engine.SetBlock(true)
		f(t, b, q)
	})
}

func TestColdReadsOfSeveralConnectionsAreAnswered(t *testing.T) {
	withColdCache(t, func(t *testing.T, b *bubble, q *heldQueue) {
		conns := []*Conn{b.dial(Hello{Client: [16]byte{1}}), b.dial(Hello{Client: [16]byte{2}})}
		data := append(random(1, 10*4096), make([]byte, 4096)...) // the last block is absent
		must(t, conns[0], writeCall(0, data[:10*4096]))
		var backs []collector
		for i := range uint32(20) {
			backs = append(backs, start(conns[i%2], newCall(OpRead, i/2*4096, 8192)))
			synctest.Wait()
		}
		if n := q.complete(); n != 18 {
			t.Errorf("%d reads were queued", n)
		}
		for _, back := range backs {
			if r := <-back; r.Err != nil || r.Status != OK || r.Aux1 == Cached || !bytes.Equal(r.Dst, data[r.Offset:][:8192]) {
				t.Errorf("read at %d: %v, %v, %d, or other data", r.Offset, r.Status, r.Err, r.Aux1)
			}
		}
		if n := b.server.cold.misses.of(testChunk.File).Load(); n != 0 {
			t.Errorf("%d misses are still counted", n)
		}
		for _, c := range conns {
			c.Close(nil)
		}
	})
}

func TestAVolumeCannotFillTheReadQueue(t *testing.T) {
	withColdCache(t, func(t *testing.T, b *bubble, q *heldQueue) {
		c := b.dial(Hello{})
		defer c.Close(nil)
		var backs []collector
		for range 2 * maxMisses {
			backs = append(backs, start(c, newCall(OpRead, 0, 4096)))
			synctest.Wait()
		}
		if n := q.complete(); n != maxMisses {
			t.Errorf("%d reads were queued", n)
		}
		for _, back := range backs {
			wantOK(t, back)
		}
	})
}

func TestTheServerIsNotClosedBeforeQueuedReadsHaveEnded(t *testing.T) {
	withColdCache(t, func(t *testing.T, b *bubble, q *heldQueue) {
		back := start(b.dial(Hello{}), newCall(OpRead, 0, 4096))
		synctest.Wait()
		closed := make(chan struct{}, 1)
		go func() { b.server.Close(); closed <- struct{}{} }()
		<-back
		if synctest.Wait(); len(closed) > 0 {
			t.Error("the server is closed while its engine has a read")
		}
		q.complete()
		<-closed
	})
}

func TestALoneReadUsesTheQueueOnlyAfterASlowOne(t *testing.T) {
	withColdCache(t, func(t *testing.T, b *bubble, q *heldQueue) {
		c := b.dial(Hello{})
		defer c.Close(nil)
		accustom(t, c)
		if back := start(c, newCall(OpRead, 0, 4096)); q.complete() != 0 || !bytes.Equal((<-back).Dst, random(1, 4096)) {
			t.Error("the first read was queued, or returned other data")
		}
		b.engine.SetSlow(func(method string) {
			if method == "Read" {
				time.Sleep(time.Second)
			}
		})
		queued := 0
		for range 100 {
			back, began := start(c, newCall(OpRead, 0, 4096)), time.Now()
			synctest.Wait()
			if must(t, c, newCall(OpPing, 0, 0)); time.Since(began) > 10*time.Millisecond {
				t.Errorf("a ping took %v", time.Since(began))
			}
			queued += q.complete()
			wantOK(t, back)
		}
		if queued < 90 {
			t.Errorf("%d slow reads were queued", queued)
		}
	})
}

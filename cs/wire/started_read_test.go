package wire

import (
	"bytes"
	"math"
	"sync"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire/wiretest"
)

// startingEngine has no data in its cache until a read was attempted a number of times.
type startingEngine struct {
	*wiretest.Engine
	misses int
	missed func() // called after each attempt, if set

	mu       sync.Mutex
	attempts map[uint32]int // by offset
	waited   int            // reads by workers
}

func (e *startingEngine) ReadNow(reads []storeapi.Read) {
	e.Engine.ReadNow(reads)
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range reads {
		r := &reads[i]
		if e.attempts[r.Off]++; r.Err == nil && e.attempts[r.Off] <= e.misses {
			clear(r.Dst)
			r.Err, r.Uncached = storeapi.ErrWouldBlock, true
		}
	}
	if e.missed != nil {
		e.missed()
	}
}

func (e *startingEngine) Read(id chunk.ID, a storeapi.Access, off, length uint32, codes []uint32, dst []byte) ([]byte, error) {
	e.mu.Lock()
	e.waited++
	e.mu.Unlock()
	return e.Engine.Read(id, a, off, length, codes, dst)
}

// counts returns the number of attempts and of reads by workers.
func (e *startingEngine) counts() (attempts, waited int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, n := range e.attempts {
		attempts += n
	}
	return attempts, e.waited
}

func (e *startingEngine) serve(t *testing.T, network string) *fixture {
	e.attempts = map[uint32]int{}
	return newFixtureOn(t, network, func(cfg *ServerConfig) { e.Engine, cfg.Engine = cfg.Engine.(*wiretest.Engine), e })
}

// readCold sends a read for each block of data at once, and checks the replies.
func readCold(t *testing.T, c *Conn, data []byte) {
	t.Helper()
	back := make(collector, len(data)/4096)
	var calls []*Call
	for off := 0; off < len(data); off += 4096 {
		call := newCall(OpRead, uint32(off), 4096)
		call.Done, calls = back, append(calls, call)
	}
	c.Send(calls)
	for range calls {
		if r := <-back; r.Err != nil || r.Status != OK || r.Aux1 == Cached || !bytes.Equal(r.Dst, data[r.Offset:][:4096]) {
			t.Fatalf("read at %d: %v, %v, %d, or other data", r.Offset, r.Status, r.Err, r.Aux1)
		}
	}
}

func wantNoMisses(t *testing.T, s *Server) {
	t.Helper()
	if n := s.cold.misses.of(testChunk.File).Load(); n != 0 {
		t.Errorf("%d misses are still counted", n)
	}
}

func TestColdReadsOnAFastDiskNeedNoOtherGoroutine(t *testing.T) {
	for _, network := range []string{"tcp", "unix", "secure"} {
		e := &startingEngine{misses: 1}
		f := e.serve(t, network)
		c, data := f.dial(Hello{}), random(1, 32*4096)
		must(t, c, writeCall(0, data))
		readCold(t, c, data)
		if attempts, waited := e.counts(); attempts != 2*32 || waited != 0 {
			t.Errorf("%s: %d attempts, and %d reads by workers", network, attempts, waited)
		}
		wantNoMisses(t, f.server)
	}
}

func TestColdReadsOnASlowDiskAreSoonAttemptedOnlyOnce(t *testing.T) {
	e := &startingEngine{misses: math.MaxInt}
	f := e.serve(t, "tcp")
	c, data := f.dial(Hello{}), random(1, 32*4096)
	must(t, c, writeCall(0, data))
	const rounds = 200
	for range rounds {
		readCold(t, c, data)
	}
	if attempts, waited := e.counts(); attempts > 3*rounds*32 || waited != rounds*32 {
		t.Errorf("%d attempts, and %d reads by workers", attempts, waited)
	}
	wantNoMisses(t, f.server)
}

func TestAStartedReadIsFenced(t *testing.T) {
	e := &startingEngine{misses: 1}
	e.missed = sync.OnceFunc(func() {
		if _, err := e.Fence(testChunk.File, newCall(OpRead, 0, 4096).Epoch+1); err != nil {
			t.Error(err)
		}
	})
	c := e.serve(t, "tcp").dial(Hello{})
	if r := <-start(c, newCall(OpRead, 0, 4096)); r.Status != StaleEpoch {
		t.Errorf("status %v, %v", r.Status, r.Err)
	}
}

func TestTheEndOfAConnectionReleasesItsStartedReads(t *testing.T) {
	e := &startingEngine{misses: math.MaxInt}
	f := e.serve(t, "tcp")
	c := f.dial(Hello{})
	e.missed = sync.OnceFunc(func() { c.Close(nil) })
	<-start(c, newCall(OpRead, 0, 4096))
	f.server.Close()
	wantNoMisses(t, f.server)
}

package wire

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"

	"pstorage/cs/wire/handoff"
	"pstorage/itest/harness/effort"
)

// soleForTest is enough single requests to make a pool patient.
const soleForTest = 20

var errOverNow = errors.New("the front end's connection is over")

// frontEnd sends n calls, each after the reply to the one before. That is how a front end behaves
// if its client waits for each request.
func frontEnd(c *Conn, n int, next func(i int) *Call) {
	var pool handoff.Team
	back := make(collector, 1)
	i := 0
	_ = pool.Run(func() error {
		if i > 0 {
			<-back
		}
		if i == n {
			return errOverNow
		}
		call := next(i)
		call.Done, call.Team = back, &pool
		i++
		pool.Open(true)
		c.Send([]*Call{call})
		return pool.Work()
	})
}

func (c *Conn) inlineReads() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inline.count
}

// connWithPausedReader is a connection whose reader goroutine pauses.
func connWithPausedReader(t *testing.T, f *fixture) *Conn {
	t.Helper()
	procs := runtime.GOMAXPROCS(2) // with one there are no inline readers
	t.Cleanup(func() { runtime.GOMAXPROCS(procs) })
	c := f.dial(Hello{})
	for c.inlineReads() == 0 {
		frontEnd(c, 100, func(int) *Call { return newCall(OpPing, 0, 0) })
	}
	return c
}

func TestWhoWaitsForAReplyReceivesIt(t *testing.T) {
	for _, network := range []string{"tcp", "unix", "secure"} {
		f := newFixtureOn(t, network, nil)
		c := connWithPausedReader(t, f)
		before := c.inlineReads()
		var calls []*Call
		frontEnd(c, 500, func(i int) *Call {
			block, size := uint32(i/2%50), 4096*(1+i/2%8)
			call := writeCall(block*4096, random(uint64(i/2), size))
			if i%2 == 1 {
				call = newCall(OpRead, block*4096, uint32(size))
			}
			calls = append(calls, call)
			return call
		})
		for i, call := range calls {
			if call.Err != nil || call.Status != OK {
				t.Fatalf("%s: call %d: %v, %v", network, i, call.Err, call.Status)
			}
			if i%2 == 1 && !bytes.Equal(call.Dst, calls[i-1].Data) {
				t.Fatalf("%s: read %d has other data than were written", network, i)
			}
		}
		if c.inlineReads() == before {
			t.Errorf("%s: nothing was read inline", network)
		}
	}
}

// TestNobodyWaitsForAnInlineReader that waits for a slow server: other calls are answered, and
// another goroutine reads the client's connection.
func TestNobodyWaitsForAnInlineReader(t *testing.T) {
	f := newFixture(t, nil)
	c := connWithPausedReader(t, f)
	g := newGate()
	f.engine.SetSlow(g.slow)
	slow := newCall(OpFlush, 0, 0)
	over := make(chan struct{})
	go func() {
		defer close(over)
		frontEnd(c, 2*soleForTest, func(i int) *Call {
			if i == 2*soleForTest-1 {
				return slow
			}
			return newCall(OpPing, 0, 0)
		})
	}()
	<-g.entered
	must(t, c, newCall(OpPing, 0, 0))
	must(t, c, newCall(OpRead, 0, 4096))
	close(g.open)
	<-over
	if slow.Err != nil || slow.Status != OK {
		t.Errorf("%v, %v", slow.Err, slow.Status)
	}
}

func TestAConnectionThatEndsIsNoticedWhileItsReaderGoroutinePauses(t *testing.T) {
	f := newFixture(t, nil)
	c := connWithPausedReader(t, f)
	f.server.Close()
	<-c.Closed()
	call := newCall(OpPing, 0, 0)
	if do(c, call); !errors.Is(call.Err, ErrConn) {
		t.Errorf("afterwards: %v", call.Err)
	}
}

func TestAnInlineReaderNoticesThatTheConnectionEnds(t *testing.T) {
	for name, end := range map[string]func(*fixture, *Conn){
		"by the server": func(f *fixture, _ *Conn) { f.server.Close() },
		"by the client": func(_ *fixture, c *Conn) { c.Close(nil) },
	} {
		f := newFixture(t, nil)
		c := connWithPausedReader(t, f)
		g := newGate()
		f.engine.SetSlow(g.slow)
		go func() {
			<-g.entered
			end(f, c)
		}()
		var last *Call
		frontEnd(c, 2*soleForTest, func(i int) *Call {
			if last = newCall(OpPing, 0, 0); i == 2*soleForTest-1 {
				last = newCall(OpFlush, 0, 0)
			}
			return last
		})
		close(g.open) // not earlier, or the reply could overtake the end of the connection
		if !errors.Is(last.Err, ErrConn) {
			t.Errorf("%s: %v", name, last.Err)
		}
	}
}

// TestInlineReadersShareAConnection with each other and with senders that leave the replies to its
// reader goroutine. It is for the race detector as well.
func TestInlineReadersShareAConnection(t *testing.T) {
	effort.Slow(t)
	f := newFixture(t, nil)
	c := connWithPausedReader(t, f)
	var all sync.WaitGroup
	for who := range uint32(3) {
		all.Go(func() {
			r := rand.New(rand.NewPCG(1, uint64(who)))
			at := who * 100 * 4096
			for round := range uint64(30) {
				var write *Call
				frontEnd(c, 2*soleForTest+r.IntN(50), func(i int) *Call {
					write = writeCall(at, random(round<<20|uint64(i), 4096*(1+r.IntN(20))))
					return write
				})
				read := newCall(OpRead, at, write.Length)
				if do(c, read); !bytes.Equal(read.Dst, write.Data) {
					t.Errorf("other data than were written: %v, %v", read.Err, read.Status)
				}
			}
		})
	}
	all.Wait()
}

package wire

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/wire/wiretest"
)

// pipes is a listener of connections in memory.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) Close() error { close(p); return nil }

func (p pipes) Addr() net.Addr { return &net.UnixAddr{Name: "memory", Net: "unix"} }

// bubble is a server under virtual time, with connections in memory, so a sync takes exactly as
// long as its engine says.
type bubble struct {
	t      *testing.T
	engine *wiretest.Engine
	server *Server
	l      pipes
}

// bubbleConns is the most connections of a server in a bubble.
const bubbleConns = 256

func inBubble(t *testing.T, f func(t *testing.T, b *bubble)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bubble{t: t, engine: wiretest.New(), l: make(pipes)}
		prepared := b.engine.Prepare([]store.Preparation{{ID: testChunk, Blocks: testBlocks, Layers: []uint32{1, 2}, Epoch: 3, Version: 5, State: store.InSync}})
		if err := errors.Join(prepared...); err != nil {
			t.Fatal(err)
		}
		b.server = NewServer(ServerConfig{Engine: b.engine, MaxConns: bubbleConns})
		b.server.Admit(true)
		go b.server.Serve(b.l)
		f(t, b)
		b.server.Close()
	})
}

func (b *bubble) connect() net.Conn {
	client, server := net.Pipe()
	b.l <- server
	return client
}

func (b *bubble) dial(h Hello) *Conn {
	c, err := Open(context.Background(), b.connect(), "memory", h)
	if err != nil {
		b.t.Error(err)
	}
	return c
}

// accustom sends one request at a time until the server expects that, and ends with a flush.
func accustom(t *testing.T, c *Conn) {
	t.Helper()
	for range loneEnough {
		must(t, c, writeCall(0, random(1, chunk.BlockSize)))
		must(t, c, newCall(OpFlush, 0, 0))
	}
}

// start sends a call that waits in the engine.
func start(c *Conn, call *Call) collector {
	back := make(collector, 1)
	call.Done = back
	c.Send([]*Call{call})
	return back
}

func durableWrite() *Call {
	call := writeCall(0, random(2, chunk.BlockSize))
	call.Flags = FlagSync
	return call
}

func wantOK(t *testing.T, back collector) {
	t.Helper()
	if call := <-back; call.Status != OK || call.Err != nil {
		t.Errorf("%v: %v %v", call.Op, call.Status, call.Err)
	}
}

func TestASyncThatTakesLongHoldsUpNobody(t *testing.T) {
	for name, call := range map[string]*Call{"flush": newCall(OpFlush, 0, 0), "durable write": durableWrite()} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, b *bubble) {
				c := b.dial(Hello{})
				accustom(t, c)
				g := newGate()
				b.engine.SetSlow(g.slow)
				back := start(c, call)
				<-g.entered
				must(t, c, newCall(OpPing, 0, 0))
				must(t, c, newCall(OpRead, 0, 4096))
				if n := b.server.Stats().Relieved.Load(); n != 1 {
					t.Errorf("relieved %d times", n)
				}
				close(g.open)
				wantOK(t, back)
				must(t, c, newCall(OpFlush, 0, 0))
				c.Close(nil)
			})
		})
	}
}

func TestASessionIsNotOverBeforeItsBlockingSections(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		old := b.dial(Hello{Client: [16]byte{1}, Session: 1})
		accustom(t, old)
		g := newGate()
		b.engine.SetSlow(g.slow)
		write := durableWrite()
		back := start(old, write)
		<-g.entered // it is being applied
		dialled := make(chan *Conn, 1)
		go func() { dialled <- b.dial(Hello{Client: [16]byte{1}, Session: 2}) }()
		time.Sleep(time.Second)
		synctest.Wait()
		if <-back; !errors.Is(write.Err, ErrConn) {
			t.Errorf("the old session's write: %v", write.Err)
		}
		if len(dialled) > 0 {
			t.Error("the new session was opened while a write of the old one was being applied")
		}
		close(g.open)
		c := <-dialled
		must(t, c, newCall(OpPing, 0, 0))
		c.Close(nil)
	})
}

func TestAServerIsNotClosedBeforeBlockingSectionsHaveEnded(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		c := b.dial(Hello{})
		accustom(t, c)
		g := newGate()
		b.engine.SetSlow(g.slow)
		back := start(c, durableWrite())
		<-g.entered
		closed := make(chan struct{})
		go func() { b.server.Close(); close(closed) }()
		time.Sleep(time.Second)
		synctest.Wait()
		select {
		case <-closed:
			t.Error("the server is closed while its engine is in use")
		default:
		}
		close(g.open)
		<-closed
		<-back
	})
}

// TestSyncsOfAnyLengthLoseNoRequest relieves goroutines at every possible moment: syncs end before,
// with and after the ticks of the pool's timer.
func TestSyncsOfAnyLengthLoseNoRequest(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		var syncs atomic.Int64
		b.engine.SetSlow(func(string) {
			if n := syncs.Add(1); n%20 == 0 {
				time.Sleep(time.Duration(n/20%7) * 3 * time.Millisecond) // at most 18 ms; after 10 the reader is relieved
			}
		})
		c := b.dial(Hello{})
		for i := range uint64(5000) {
			data := random(i, chunk.BlockSize)
			write := writeCall(uint32(i%testBlocks)*chunk.BlockSize, data)
			if i%100 < 10 {
				write.Flags = FlagSync
			}
			must(t, c, write)
			if i%100 < 90 {
				must(t, c, newCall(OpFlush, 0, 0))
			}
			if read := must(t, c, newCall(OpRead, write.Offset, chunk.BlockSize)); !bytes.Equal(read.Dst, data) {
				t.Fatalf("write %d is not read back", i)
			}
		}
		if b.server.Stats().Relieved.Load() == 0 {
			t.Error("nobody was relieved: not what this is about")
		}
		c.Close(nil)
	})
}

// A flush changes no data, so a new session does not wait for one that takes long. Otherwise the
// client would take the server for dead.
func TestANewSessionDoesNotWaitForAFlushOfTheOldOne(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		old := b.dial(Hello{Client: [16]byte{1}, Session: 1})
		g := newGate()
		b.engine.SetSlow(g.slow)
		flush := newCall(OpFlush, 0, 0)
		back := start(old, flush)
		<-g.entered
		c := b.dial(Hello{Client: [16]byte{1}, Session: 2})
		must(t, c, newCall(OpPing, 0, 0))
		close(g.open)
		<-back
		c.Close(nil)
	})
}

// TestSessionsThatWaitDoNotPileUp: a client opens session after session while a disk does not
// answer a request of the first. Other clients can still connect.
func TestSessionsThatWaitDoNotPileUp(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		old := b.dial(Hello{Client: [16]byte{1}, Session: 1})
		g := newGate()
		b.engine.SetSlow(g.slow)
		back := start(old, newCall(OpZero, 0, 4096))
		<-g.entered
		for session := range uint64(bubbleConns) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := Open(ctx, b.connect(), "memory", Hello{Client: [16]byte{1}, Session: session + 2}); !errors.Is(err, ErrConn) {
				t.Errorf("session %d, while the first is being applied: %v", session+2, err)
			}
			cancel()
		}
		<-back
		other, err := Open(t.Context(), b.connect(), "memory", Hello{Client: [16]byte{2}})
		if err != nil {
			t.Errorf("another client: %v", err)
		} else {
			must(t, other, newCall(OpPing, 0, 0))
			other.Close(nil)
		}
		close(g.open)
		synctest.Wait()
		c := b.dial(Hello{Client: [16]byte{1}, Session: bubbleConns + 2})
		must(t, c, newCall(OpPing, 0, 0))
		c.Close(nil)
	})
}

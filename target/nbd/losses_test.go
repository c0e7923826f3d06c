package nbd

import (
	"bytes"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

// OnLoss implements block.Lossy.
func (h *handle) OnLoss(f func()) (stop func()) { return block.OnLoss(h.Device, f) }

// Unheard implements block.Lossy.
func (h *handle) Unheard() { block.Unheard(h.Device) }

// Resumed implements block.Lossy.
func (h *handle) Resumed() { block.Resumed(h.Device) }

// R9loss: all connections of the volume end after their requests are answered. Other connections
// continue.
func TestLostWritesEndTheConnectionsOfTheVolume(t *testing.T) {
	g := newHeldDevice(block.NewMemory(1 << 20))
	lostWrites := &blocktest.Lossy{Device: g}
	_, path := start(t, newShelf().add("demo", lostWrites, false).add("other", block.NewMemory(1<<20), false), Limits{})
	busy, idle, other := connect(t, path, "demo", false), connect(t, path, "demo", false), connect(t, path, "other", false)
	idle.request(header{cmd: cmdRead, cookie: 2, length: 512}, nil)
	g.await(1)
	g.finish(g.take(false), nil)
	idle.wantSimple(nbdOK, 2)
	idle.read(512)
	busy.request(header{cmd: cmdFlush, cookie: 3}, nil)
	g.await(1)
	lostWrites.Lose()
	idle.wantEnd()
	g.finish(g.take(false), block.ErrLostWrites)
	busy.wantSimple(nbdEIO, 3)
	busy.wantEnd()
	other.alive()

	again := connect(t, path, "demo", false)
	again.request(header{cmd: cmdFlush, cookie: 4}, nil) // no client has got that error from a flush of the device yet
	again.wantSimple(nbdEIO, 4)
	g.release(nil)
	again.alive()
	again.Close()
	await(t, "nobody watches the volume any more", func() bool { return lostWrites.Watchers() == 0 })
}

// The Linux kernel gives up a connection on which a flush gets no answer for long, for example
// while the servers that have lost power are still down. It sends the flush again on the next
// connection.
func TestALossThatNobodyHasHeardOfIsToldAgain(t *testing.T) {
	g := newHeldDevice(block.NewMemory(1 << 20))
	s := newShelf().add("demo", &blocktest.Lossy{Device: g}, false)
	_, path := start(t, s, Limits{})
	old := connect(t, path, "demo", false)
	old.request(header{cmd: cmdFlush, cookie: 1}, nil)
	g.await(1)
	old.Close()
	g.finish(g.take(false), block.ErrLostWrites)
	<-s.closed
	g.release(nil)
	again := connect(t, path, "demo", false)
	for _, want := range []errno{nbdEIO, nbdOK} {
		again.request(header{cmd: cmdFlush, cookie: 2}, nil)
		again.wantSimple(want, 2)
	}
}

// R9loss: the kernel's client ignores that a connection has ended. It may reach another server
// process than the one to which it had written.
func TestAClientThatHadOtherConnectionsHearsOfOlderLosses(t *testing.T) {
	lostWrites := &blocktest.Lossy{Device: block.NewMemory(1 << 20)}
	_, path := start(t, newShelf().add("demo", lostWrites, false), Limits{})
	for i, as := range []Session{{}, {Identity: Identity{1}}, {Identity: Identity{2}, Replaces: []Identity{{9}}}} {
		c, _, err := Dial(t.Context(), "unix:"+path, "demo", as)
		if err != nil {
			t.Fatal(err)
		}
		(&peer{t, c}).alive()
		if got, want := lostWrites.Resumes.Load(), int64(i/2); got != want {
			t.Errorf("%+v: the device was told %d times that a user resumes, want %d", as, got, want)
		}
		c.Close()
	}
}

// leaseless is a device whose lease is lost.
type leaseless struct{ block.Device }

func (leaseless) Submit(batch []*block.Request) {
	for _, r := range batch {
		r.Err = fmt.Errorf("volume: %w", block.ErrLostLease)
	}
	block.CompleteAll(batch)
}

// A client that connects again gets the volume opened again, and sends the unanswered requests
// there. An error would reach its users.
func TestAConnectionEndsWithTheLeaseOfItsVolume(t *testing.T) {
	s := newShelf().add("demo", leaseless{block.NewMemory(1 << 20)}, false)
	_, path := start(t, s, Limits{})
	for _, features := range []features{{}, extendedTerms} {
		p := connectWith(t, path, "demo", features)
		p.write(features.encode(header{cmd: cmdWrite, length: 512}, make([]byte, 512)))
		p.wantEnd()
		<-s.closed
	}
}

// timed is a link with a time limit on writing like that of a socket: after it, no write succeeds,
// however much room there is.
type timed struct {
	*memoryLink
	until atomic.Int64
}

func (l *timed) limitWrite(d time.Duration) { l.until.Store(time.Now().Add(d).UnixNano()) }

func (l *timed) tryWrite(pieces []piece) (int, error) {
	if until := l.until.Load(); until != 0 && time.Now().UnixNano() > until {
		return 0, os.ErrDeadlineExceeded
	}
	return l.memoryLink.tryWrite(pieces)
}

// R9loss: the connection ends when the loss is known, but the flush that has to report it may still
// wait for servers that are down. If it got no answer, the client would send it again on the next
// connection, and it would succeed.
func TestAFlushTellsOfALossHoweverLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newHeldDevice(block.NewMemory(1 << 20))
		l := &timed{memoryLink: newMemoryLink([][]byte{encodeRequest(header{cmd: cmdFlush, cookie: 3}, nil)})}
		l.keep = true
		c := reelConn(t, l, g, features{})
		ended := make(chan error, 1)
		go func() { ended <- c.serve() }()
		g.await(1)
		time.Sleep(2 * defaultDrain)
		g.finish(g.take(false), block.ErrLostWrites)
		if err := <-ended; err != nil {
			t.Error(err)
		}
		want := make([]byte, simpleSize)
		putSimple(want, nbdEIO, 3)
		if !bytes.Equal(l.out, want) {
			t.Errorf("answered %x, want %x", l.out, want)
		}
	})
}

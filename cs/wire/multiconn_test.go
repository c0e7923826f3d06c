package wire

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func (b *bubble) open(ctx context.Context, h Hello) (*Conn, error) {
	return Open(ctx, b.connect(), "memory", h)
}

// grown returns the connections of a busy session, and the one that carries testChunk. All are in
// use for the next second.
func grown(t *testing.T, b *bubble) (all []*Conn, carrier *Conn) {
	t.Helper()
	c := b.dial(Hello{})
	c.Grow(Growth{Conns: maxSessionConns, Rate: 1, Dial: b.open})
	must(t, c, newCall(OpPing, 0, 0))
	synctest.Wait()
	all = *c.multi.all.Load()
	if used := len(all) - int(c.multi.spare.Swap(0)); used != 2 {
		t.Errorf("a session that has just reached the rate uses %d connections", used)
	}
	if carrier = route(durableWrite(), all); carrier == c {
		t.Fatal("the test needs a volume on a further connection")
	}
	return all, carrier
}

func TestOnlyABusySessionGrows(t *testing.T) {
	for _, test := range []struct {
		pause       time.Duration
		oldServer   bool
		conns, want int
	}{{0, false, 4, 4}, {time.Second / 5, false, 4, 1}, {0, true, 4, 1}, {0, false, 0, 1}, {0, false, 100, maxSessionConns}} {
		inBubble(t, func(t *testing.T, b *bubble) {
			c := b.dial(Hello{})
			defer c.Close(nil)
			c.multi.accepted = c.multi.accepted && !test.oldServer
			c.Grow(Growth{Conns: test.conns, Rate: 10, Dial: b.open})
			for range 30 {
				must(t, c, durableWrite())
				time.Sleep(test.pause)
			}
			if synctest.Wait(); int(b.server.stats.Conns.Load()) != test.want {
				t.Errorf("%+v: %d connections", test, b.server.stats.Conns.Load())
			}
		})
	}
}

func TestASessionGrowsOnlyWhenTheMetadataServersAnswer(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		var question atomic.Uint64
		b.server.cfg.Ask = func() uint64 { return question.Add(1) }
		b.server.Admit(false)
		b.server.Confirm(1)
		c := b.dial(Hello{})
		defer c.Close(nil)
		c.Grow(Growth{Conns: maxSessionConns, Rate: 1, Dial: b.open})
		for _, want := range []int{1, maxSessionConns} {
			for range 100 {
				must(t, c, durableWrite())
				time.Sleep(time.Second)
			}
			if n := int(b.server.stats.Conns.Load()); n != want {
				t.Errorf("%d connections, want %d", n, want)
			}
			b.server.Confirm(100)
		}
	})
}

func TestADialEndsWithItsSession(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		c, dials := b.dial(Hello{}), make(chan context.Context, 1)
		c.Grow(Growth{Conns: 2, Rate: 1, Dial: func(ctx context.Context, _ Hello) (*Conn, error) {
			dials <- ctx
			<-ctx.Done()
			return nil, ctx.Err()
		}})
		must(t, c, durableWrite())
		ctx := <-dials
		c.Close(nil)
		if synctest.Wait(); ctx.Err() == nil {
			t.Error("the dial continues")
		}
	})
}

func TestVolumesAreSpreadOverTheConnections(t *testing.T) {
	all := []*Conn{{}, {}, {}, {}}
	for _, stride := range []uint64{1, 2, 4, 1024} {
		var volumes [4]int
		for i := range uint64(64) {
			call := durableWrite()
			call.Chunk.File = i * stride
			volumes[slices.Index(all, route(call, all))]++
		}
		if slices.Min(volumes[:]) < 12 {
			t.Errorf("stride %d: %v", stride, volumes)
		}
	}
}

func TestTheConnectionsInUseFollowTheLoad(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		all, _ := grown(t, b)
		defer all[0].Close(nil)
		time.Sleep(3 * time.Second / 2)
		for _, calls := range []int{0, 3, 100, 1, 0} {
			for range calls {
				must(t, all[0], durableWrite())
			}
			time.Sleep(time.Second)
			used, call := map[*Conn]bool{}, durableWrite()
			for call.Chunk.File = range uint64(160) {
				used[route(call, all)] = true
			}
			if want := min(1+calls, maxSessionConns); len(used) != want {
				t.Errorf("after %d calls, %d connections are in use, want %d", calls, len(used), want)
			}
		}
	})
}

func TestARequestTakesNoLockOfAnotherConnection(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		all, carrier := grown(t, b)
		defer all[0].Close(nil)
		first := b.server.sessions.live[[16]byte{}]
		for i, sc := range append([]*serverConn{first}, first.joined...) {
			if all[i] == carrier {
				continue
			}
			for _, mu := range []*sync.Mutex{&all[i].mu, &all[i].out.mu, &sc.mu, &sc.out.mu, &sc.commits.mu} {
				mu.Lock()
				defer mu.Unlock()
			}
		}
		for _, call := range []*Call{writeCall(0, random(1, 4096)), durableWrite(), newCall(OpRead, 0, 4096)} {
			must(t, all[0], call)
		}
	})
}

// R2session
func TestANewSessionWaitsForAllConnectionsOfTheOld(t *testing.T) {
	onSlowDisk(t, time.Second, func(t *testing.T, b *bubble, d *slowDisk) {
		all, carrier := grown(t, b)
		back := startWrites(all[0], 1, 4096)
		time.Sleep(time.Second / 2)
		if age := all[0].Oldest(); age != time.Second/2 || route(newCall(OpPing, 0, 0), all) != carrier {
			t.Errorf("the session overlooks the connection that waits; the oldest call has waited %v", age)
		}
		defer b.dial(Hello{Session: 1}).Close(nil)
		if n := d.writing.Load(); n != 0 || !errors.Is((<-back).Err, ErrConn) {
			t.Errorf("the new session began with %d writes in progress, or the old one goes on", n)
		}
		for _, late := range []Hello{{Joins: true}, {Session: 2, Joins: true}, {Client: [16]byte{1}, Session: 1, Joins: true}} {
			if _, err := b.open(t.Context(), late); !errors.Is(err, ErrRefused) {
				t.Errorf("%+v: %v", late, err)
			}
		}
	})
}

func TestTheFailureOfAnyConnectionEndsTheSession(t *testing.T) {
	for failing := range maxSessionConns {
		onSlowDisk(t, time.Second, func(t *testing.T, b *bubble, _ *slowDisk) {
			all, _ := grown(t, b)
			back := startWrites(all[0], 1, 4096)
			all[failing].whole.Close()
			if err := (<-back).Err; !errors.Is(err, ErrConn) || all[0].Err() == nil {
				t.Errorf("connection %d: the write got %v, and the session has %v", failing, err, all[0].Err())
			}
			if time.Sleep(2 * time.Second); b.server.stats.Conns.Load() != 0 {
				t.Errorf("connection %d: %d others are still open", failing, b.server.stats.Conns.Load())
			}
		})
	}
}

package blockstore

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/wire"
	"pstorage/internal/retry"
	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
)

// A server may accept each new session and then answer nothing, because it hangs or because large
// packets are lost on the way.
func TestAServerThatTakesSessionsAndAnswersNothingIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		time.Sleep(shortLife)
		k.servers[1].set(func() { k.servers[1].mute = true })
		w, f := submit(v, blocktest.Write(0, make([]byte, 4096))), submit(v, &block.Request{Op: block.Flush})
		if !w.within(3*callDeadline) || w.Err != nil {
			t.Errorf("the write still waits for the server: %v", w.Err)
		}
		if !f.within(callDeadline) || f.Err != nil {
			t.Errorf("the flush still waits for the server: %v", f.Err)
		}
	})
}

func TestARepairedPathIsReportedOnceItHasLasted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		s := k.servers[1]
		s.set(func() { s.narrow = true })
		submit(v, blocktest.Write(0, make([]byte, 4096))).within(time.Minute)
		time.Sleep(time.Minute)
		s.set(func() { s.narrow = false })
		for step, want := range []int{0, 1, 1, 0} {
			time.Sleep(regainedAfter - time.Second)
			if got := v.c.regained(); len(got) != want {
				t.Errorf("step %d: the client reports the servers %v", step, got)
			}
		}
	})
}

func TestABrokenPathIsReportedUntilItIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		s := k.servers[1]
		s.set(func() { s.narrow = true })
		submit(v, blocktest.Write(0, make([]byte, 4096))).within(time.Minute)
		time.Sleep(time.Minute)
		v.c.linked(s.id).reconsider()
		if got := v.c.unreachable(); len(got) != 1 || got[0].Server != s.id || got[0].Address == "" || got[0].AgeMs/1000 != 60 {
			t.Errorf("the client reports the servers %v", got)
		}
		s.set(func() { s.narrow = false })
		time.Sleep(2 * redialInterval)
		if got := v.c.unreachable(); len(got) > 0 {
			t.Errorf("after the repair, the client reports the servers %v", got)
		}
	})
}

// A path that passes only small packets lets sessions start, pings pass, and the server talk to the
// metadata servers. Each time the server is used again, writes would wait as long for it.
func TestAServerThatOnlySmallPacketsReachHoldsUpWritersForLongOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		s := k.servers[1]
		s.set(func() { s.narrow = true })
		w := submit(v, blocktest.Write(0, make([]byte, 4096)))
		if !w.within(callDeadline+redialTimeout+probeTimeout+2*watchInterval) || w.Err != nil {
			t.Fatalf("the write still waits for the server: %v", w.Err)
		}
		for range 20 {
			k.meta.rebuild(func() { time.Sleep(time.Second) }) // the server is used again, and written to meanwhile
			w := submit(v, blocktest.Write(0, make([]byte, 4096)))
			if !w.within(redialTimeout+probeTimeout) || w.Err != nil {
				t.Fatalf("a write waits as long for the server again: %v", w.Err)
			}
		}
		s.set(func() { s.narrow = false })
		time.Sleep(5 * time.Second)
		k.meta.rebuild(func() { time.Sleep(time.Second) })
		time.Sleep(time.Second)
		if !slices.Contains(k.insync(0), s.id) {
			t.Error("data pass again, and the server is not used")
		}
	})
}

// A disk may write well, and take very long for each read. Reads go on to other replicas, but each
// would wait first, and without writes nothing would drop the server.
func TestAServerThatAnswersNoReadIsDropped(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		s := k.preferred(0)
		slow(s, wire.OpRead, time.Minute)
		end := time.Now().Add(10 * callDeadline)
		for time.Now().Before(end) {
			if err := holds(v, 0, 1); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		if slices.Contains(k.insync(0), s.id) {
			t.Error("reads still wait for the server")
		}
	})
}

// A write may wait in the queue of a slow disk for longer than callDeadline. The server keeps its
// replicas while the disk completes other writes, and loses them if it completes none.
func TestASlowDiskIsGivenUpOnlyIfItCompletesNothing(t *testing.T) {
	for name, others := range map[string]time.Duration{"slow": time.Second, "hung": time.Hour} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newCluster(3, testSize, 3, 2)
				v := k.written(t, OpenOptions{})
				defer k.end(v)
				s := k.servers[1]
				s.set(func() {
					s.delay = func(w *wire.Call) time.Duration {
						switch {
						case w.Op != wire.OpWrite:
							return 0
						case w.Offset == 0:
							return 4 * callDeadline
						}
						return others
					}
				})
				w := submit(v, blocktest.Write(0, make([]byte, 4096)))
				for i := range int64(13) {
					submit(v, blocktest.Write((i+1)*4096, make([]byte, 4096)))
					time.Sleep(time.Second)
					if dropped := !slices.Contains(k.insync(0), s.id); dropped != (name == "hung") && i >= 8 {
						t.Fatalf("after %d s, the replica is dropped: %v", i+1, dropped)
					}
				}
				if !w.within(time.Second) || w.Err != nil {
					t.Errorf("the write has not succeeded: %v", w.Err)
				}
				time.Sleep(others) // lets the delayed requests end
			})
		})
	}
}

func TestOnlyRepliesThatNeededTheDiskShowProgress(t *testing.T) {
	for _, c := range []struct {
		call wire.Call
		want bool
	}{
		{wire.Call{Op: wire.OpWrite}, true},
		{wire.Call{Op: wire.OpRead}, true},
		{wire.Call{Op: wire.OpRead, Aux1: wire.Cached}, false},
		{wire.Call{Op: wire.OpWrite, Status: wire.StaleVersion}, false},
		{wire.Call{Op: wire.OpWrite, Err: errLinkDown}, false},
	} {
		var l link
		if l.noteProgress(&c.call); l.progressed.Load() != c.want {
			t.Errorf("%+v shows progress: %v", c.call, !c.want)
		}
	}
}

// A flush may wait for a disk, and so longer than a write. But if it comes when a write has waited
// long already, the server does not get all that time again.
func TestALateFlushDoesNotProlongASilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		k.servers[1].goDeaf()
		w := submit(v, blocktest.Write(0, make([]byte, 4096)))
		time.Sleep(callDeadline - watchInterval)
		f := submit(v, &block.Request{Op: block.Flush})
		if !w.within(callDeadline/3 + 3*watchInterval + redialTimeout) {
			t.Error("the write still waits for the server")
		}
		if !f.within(callDeadline) {
			t.Error("the flush still waits for the server")
		}
	})
}

// The client tells the metadata servers which servers its requests wait for, and how long: nobody
// else knows.
func TestWhatRequestsWaitForIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		tells := func(want time.Duration, servers ...uint32) {
			t.Helper()
			ms, got := v.stalled()
			if d := time.Duration(ms) * time.Millisecond; d < want-100*time.Millisecond || d > want+100*time.Millisecond || !slices.Equal(got, servers) {
				t.Errorf("%v for %v, want %v for %v", d, got, want, servers)
			}
		}
		tells(0)
		first, second := k.servers[0], k.servers[1]
		first.goDeaf()
		w := submit(v, blocktest.Write(0, make([]byte, 4096)))
		time.Sleep(tellStalled / 2)
		tells(0)
		time.Sleep(tellStalled / 2)
		tells(tellStalled, first.id)
		second.kill(false)
		time.Sleep(10 * time.Second) // one replica is left, and two are needed
		tells(10*time.Second + tellStalled)
		first.listen()
		k.meta.admit(second)
		for !w.within(time.Second) {
			k.meta.resolve()
			k.meta.rebuild(func() {})
		}
		tells(0)
	})
}

// A machine that has lost its power does not end its connections. Who takes over a volume from it
// finds that the metadata servers know already.
func TestOpeningWaitsForNoServerThatIsSaidToBeDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer func() { _ = v.c.Close() }()
		if err := v.Close(); err != nil {
			t.Fatal(err)
		}
		s := k.servers[1]
		s.set(func() { s.up, s.mute = false, true })
		began := time.Now()
		again, err := v.c.Open(t.Context(), "/demo", OpenOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if err := write(again, 0, 2); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > redialTimeout {
			t.Errorf("the first write was answered after %v", took)
		}
		if err := again.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestAFlushFindsTheOnlyReplicaAtItsNewAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(1, testChunk, 1, 1)
		v, s := k.written(t, OpenOptions{}), k.servers[0]
		defer k.end(v)
		s.kill(false)
		flush := submit(v, &block.Request{Op: block.Flush})
		time.Sleep(10 * time.Second)
		s.set(func() { s.addr = "fake:moved" })
		k.back(s)
		if !flush.within(time.Minute) || flush.Err != nil {
			t.Errorf("the flush has not succeeded: %v", flush.Err)
		}
	})
}

// slowClose is a connection whose Close returns late, as if its caller had been descheduled.
type slowClose struct{ Conn }

func (c slowClose) Close(err error) {
	c.Conn.Close(err)
	time.Sleep(time.Second)
}

func TestALinkThatReconnectsWhileItIsGivenUpIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		c := k.client(t)
		dial := c.cfg.Dial
		c.cfg.Dial = func(ctx context.Context, addr string, hello wire.Hello) (Conn, error) {
			conn, err := dial(ctx, addr, hello)
			return slowClose{conn}, err
		}
		v, err := c.Open(t.Context(), "/demo", OpenOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(write(v, 0, 1), v.Close()); err != nil {
			t.Fatal(err)
		}
		c.linkTo(k.servers[1].id).giveUp()
		if v, err = c.Open(t.Context(), "/demo", OpenOptions{WaitLimit: time.Minute}); err != nil {
			t.Fatal(err)
		}
		defer k.end(v)
		if err := holds(v, 0, 1); err != nil || len(k.insync(0)) != 3 {
			t.Errorf("in sync on %v: %v", k.insync(0), err)
		}
	})
}

// slowStatus is a busy leader. Its first status takes a minute, and later ones take a second.
type slowStatus struct {
	metapb.MetaClient
	delay time.Duration
}

func (s *slowStatus) Status(ctx context.Context, in *metapb.StatusRequest, _ ...grpc.CallOption) (*metapb.StatusReply, error) {
	err := retry.Sleep(ctx, s.delay)
	if s.delay = time.Second; err != nil {
		return nil, err
	}
	return s.MetaClient.Status(ctx, in)
}

func TestASlowLeaderCostsANewClientNoReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		k.end(k.written(t, OpenOptions{}))
		c, err := New(Config{Meta: &slowStatus{k.meta, time.Minute}, Identity: Identity{ID: [16]byte{9}, Incarnation: 9},
			Dial: k.dialer(9), Logger: testLogger(t)})
		if err != nil {
			t.Fatal(err)
		}
		v, err := c.Open(t.Context(), "/demo", OpenOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer k.end(v)
		if w := submit(v, blocktest.Write(0, make([]byte, 4096))); !w.within(2*rpcTimeout) || w.Err != nil {
			t.Fatal("the write has not succeeded")
		}
		k.meta.mu.Lock()
		defer k.meta.mu.Unlock()
		if members := k.meta.chunks[0].Insync; len(members) != 3 {
			t.Errorf("only %v are in sync", members)
		}
	})
}

package recovery_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/itest/harness/effort"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// successor stands for recovery's client: it opens a file, does what a test says, and closes the
// file.
type successor struct {
	tries  atomic.Int32
	opened atomic.Uint64 // the epoch it has, 0: none now
	busy   func(ctx context.Context, meta metapb.MetaClient, v *metatest.Volume) error
}

func (s *successor) takeOver(ctx context.Context, meta metapb.MetaClient, as *metapb.Client, file *metapb.FileInfo) error {
	s.tries.Add(1)
	r, err := meta.Open(ctx, &metapb.OpenRequest{Client: as, Path: file.Path})
	if err != nil {
		return err
	}
	s.opened.Store(r.Epoch)
	defer s.opened.Store(0)
	if s.busy != nil {
		if err := s.busy(ctx, meta, &metatest.Volume{Client: &metatest.Client{ID: as}, File: r.File.Id, Epoch: r.Epoch}); err != nil {
			return err
		}
	}
	if _, err := meta.Settled(ctx, &metapb.SettledRequest{Client: as, File: r.File.Id, Epoch: r.Epoch}); err != nil {
		return err
	}
	_, err = meta.CloseFile(ctx, &metapb.CloseFileRequest{Client: as, File: r.File.Id, Epoch: r.Epoch, Clean: true})
	return err
}

// abandon plays a test on a file that a client has opened and not reconciled, and that lacks a
// replica on a server which is back.
func abandon(t *testing.T, s *successor, test func(t *testing.T, c *scene)) {
	synctest.Test(t, func(t *testing.T) {
		c := &scene{Cluster: metatest.New(t)}
		defer c.Close()
		c.TakeOver = s.takeOver
		c.Lead()
		c.add(3)
		c.Create("/f", 3, 2)
		c.v = c.Client('a', 1).Open("/f")
		c.v.Reconcile()
		c.v.Allocate(chunks)
		c.s[2].Stop()
		c.drop(t, 2)
		c.v = c.Client('a', 2).Open("/f")
		c.s[2].Start()
		test(t, c)
	})
}

func (c *scene) file(t *testing.T) *metapb.FileInfo {
	t.Helper()
	f, err := c.Leader().Lookup(context.Background(), &metapb.LookupRequest{Path: "/f"})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// The lease, the grace period, and some time to notice.
const abandonedFor = leader.LeaseTime + 10*time.Second

func TestWhatAClientHasLeftIsTakenOverAndRebuilt(t *testing.T) {
	var s successor
	abandon(t, &s, func(t *testing.T, c *scene) {
		c.Never(abandonedFor, "taken over before its holder had time to come back", func() bool { return s.tries.Load() > 0 || !c.whole(0, 1) })
		c.Within(12*time.Second, "all three in sync", func() bool { return c.whole(0, 1, 2) })
		if f := c.file(t); !f.Clean || f.Holder != "" || f.Epoch != c.v.Epoch+1 {
			t.Errorf("taken over: %v", f)
		}
		c.Never(time.Minute, "taken over again", func() bool { return s.tries.Load() > 1 })
	})
}

// A holder that is cut off for a shorter time goes on as before, so its file is not taken over.
func TestAReconciledFileIsTakenOverWhenItsHolderIsGoneForLong(t *testing.T) {
	var s successor
	abandon(t, &s, func(t *testing.T, c *scene) {
		c.Config("mds.wd.takeover_tout", "5min")
		c.v.Reconcile()
		c.Within(5*time.Second, "rebuilt", func() bool { return c.whole(0, 1, 2) })
		c.Never(5*time.Minute, "taken over", func() bool { return s.tries.Load() > 0 })
		if ok, err := c.v.Renew(); !ok {
			t.Fatal(err)
		}
		c.Never(5*time.Minute, "taken over", func() bool { return s.tries.Load() > 0 })
		c.Within(20*time.Second, "taken over", func() bool { return c.file(t).Clean })
	})
}

// restartedDaemon is the stream of a front end that only introduces itself.
type restartedDaemon struct {
	metapb.Daemons_AttendServer
	ctx   context.Context
	hello chan *metapb.FromDaemon
}

func (d restartedDaemon) Context() context.Context    { return d.ctx }
func (d restartedDaemon) Send(*metapb.ToDaemon) error { return nil }

func (d restartedDaemon) Recv() (*metapb.FromDaemon, error) {
	select {
	case m := <-d.hello:
		return m, nil
	case <-d.ctx.Done():
		return nil, d.ctx.Err()
	}
}

func TestAFileIsTakenOverSoonAfterItsHoldersDaemonHasRestarted(t *testing.T) {
	var s successor
	abandon(t, &s, func(t *testing.T, c *scene) {
		restarts := func(letter byte, incarnation uint64, host string) {
			ended := c.Client(letter, incarnation).ID
			ended.Host = host
			d := restartedDaemon{ctx: t.Context(), hello: make(chan *metapb.FromDaemon, 1)}
			d.hello <- &metapb.FromDaemon{Hello: &metapb.Daemon{Id: "id", Kind: "targetd", Name: fmt.Sprint(ended), Host: host}, Ended: []*metapb.Client{ended}}
			go func() { _ = c.Leader().Daemons().Attend(d) }()
		}
		c.v.Reconcile()
		c.Within(5*time.Second, "rebuilt", func() bool { return c.whole(0, 1, 2) })
		restarts('a', 1, "client-a") // before the holder's incarnation
		restarts('b', 2, "client-a") // another front end of the host
		restarts('a', 2, "a copy")
		c.Never(time.Minute, "taken over", func() bool { return s.tries.Load() > 0 })
		restarts('a', 2, "client-a")
		c.Within(10*time.Second, "taken over", func() bool { return c.file(t).Clean })

		live := c.Client('c', 1).Open("/f")
		live.Reconcile()
		restarts('c', 1, "client-c") // not even this ends a lease that is renewed
		for range 30 {
			if ok, err := live.Renew(); !ok {
				t.Fatal(err)
			}
			time.Sleep(leader.RenewEvery)
		}
	})
}

func TestAFileWithoutChunksIsReleasedWhenItsHolderNeverReturns(t *testing.T) {
	var s successor
	abandon(t, &s, func(t *testing.T, c *scene) {
		c.Config("mds.wd.takeover_tout", "1min")
		c.Create("/empty", 3, 2)
		c.Client('b', 1).Open("/empty").Reconcile()
		c.Within(2*time.Minute, "taken over", func() bool {
			f, err := c.Leader().Lookup(t.Context(), &metapb.LookupRequest{Path: "/empty"})
			return err == nil && f.Clean
		})
	})
}

func TestAFileInUseIsNotTakenOver(t *testing.T) {
	var s successor
	abandon(t, &s, func(t *testing.T, c *scene) {
		for range 60 {
			if ok, err := c.v.Renew(); !ok {
				t.Fatal(err)
			}
			time.Sleep(leader.RenewEvery)
		}
		if n := s.tries.Load(); n > 0 {
			t.Errorf("%d times", n)
		}
	})
}

func TestAReleasedServerIsEmptiedOfWhatAClientHasLeft(t *testing.T) {
	var s successor
	abandon(t, &s, func(t *testing.T, c *scene) {
		c.add(1)
		c.mustRemove(t, metapb.RemoveServersRequest_RELEASE, 0)
		c.Within(time.Minute, "dropped", func() bool { return c.dropped(t, 0) })
		if !c.whole(1, 2, 3) {
			t.Errorf("not whole: %+v", c.Chunk(c.v.File, 0))
		}
	})
}

// A client gets the file at once, and later requests of recovery's client are refused.
func TestATakeoverGivesWayToAClient(t *testing.T) {
	var refused chan error
	s := successor{busy: func(ctx context.Context, meta metapb.MetaClient, v *metatest.Volume) error {
		time.Sleep(3 * time.Second)
		r, err := meta.Renew(ctx, &metapb.RenewRequest{Client: v.ID, Held: []*metapb.Held{{File: v.File, Epoch: v.Epoch}}})
		if err != nil || len(r.Lost) != 1 {
			refused <- fmt.Errorf("renewed: %v, %w", r, err)
		}
		_, err = meta.Drop(ctx, &metapb.DropRequest{Client: v.ID, File: v.File, Epoch: v.Epoch, Server: 1025, All: true})
		refused <- err
		_, err = meta.CloseFile(ctx, &metapb.CloseFileRequest{Client: v.ID, File: v.File, Epoch: v.Epoch, Clean: true})
		refused <- err
		_, err = meta.Settled(ctx, &metapb.SettledRequest{Client: v.ID, File: v.File, Epoch: v.Epoch})
		refused <- err
		return err
	}}
	abandon(t, &s, func(t *testing.T, c *scene) {
		refused = make(chan error, 4)
		c.Within(time.Minute, "being taken over", func() bool { return s.opened.Load() != 0 })
		if f := c.file(t); f.HolderHost != "recovery" {
			t.Errorf("held by %q", f.HolderHost)
		}
		if st := c.status(t); st.Clients != 0 {
			t.Errorf("%d clients", st.Clients)
		}
		before := time.Now()
		v, err := c.Client('b', 1).TryOpen("/f")
		if took := time.Since(before); err != nil || took > time.Second {
			t.Fatalf("opened after %v: %v", took, err)
		}
		for range 3 {
			if err := <-refused; status.Code(err) != codes.FailedPrecondition {
				t.Errorf("of what recovery does after that: %v", err)
			}
		}
		if f := c.file(t); f.Clean || f.Epoch != v.Epoch || f.HolderHost != "client-b" {
			t.Errorf("the client's file: %v", f)
		}
		if ok, err := v.Renew(); !ok {
			t.Error(err)
		}
		c.Never(5*time.Second, "rebuilt before the client has reconciled", func() bool { return !c.whole(0, 1) })
		v.Reconcile()
		c.Within(5*time.Second, "rebuilt", func() bool { return c.whole(0, 1, 2) })
	})
}

func TestAFileIsRemovedWhileItIsTakenOver(t *testing.T) {
	s := successor{busy: func(ctx context.Context, _ metapb.MetaClient, _ *metatest.Volume) error {
		time.Sleep(10 * time.Second)
		return nil
	}}
	abandon(t, &s, func(t *testing.T, c *scene) {
		c.Within(time.Minute, "being taken over", func() bool { return s.opened.Load() != 0 })
		if _, err := c.Leader().Remove(context.Background(), &metapb.RemoveRequest{Path: "/f"}); err != nil {
			t.Fatal(err)
		}
		c.Within(time.Minute, "swept", func() bool { return c.s[0].Held()+c.s[1].Held()+c.s[2].Held() == 0 })
		c.Never(time.Minute, "taken over again", func() bool { return s.tries.Load() > 1 })
	})
}

func TestNobodyOpensUnderRecoverysName(t *testing.T) {
	abandon(t, &successor{}, func(t *testing.T, c *scene) {
		id := append([]byte("recovery"), make([]byte, fsm.ClientIDSize-8)...)
		_, err := c.Leader().Open(context.Background(), &metapb.OpenRequest{Client: &metapb.Client{Id: id, Incarnation: 1}, Path: "/f"})
		if status.Code(err) != codes.InvalidArgument {
			t.Error(err)
		}
	})
}

// If a replica in sync is down or unverified, taking the file over would drop it.
func TestATakeoverWaitsForSoundReplicas(t *testing.T) {
	var s successor
	abandon(t, &s, func(t *testing.T, c *scene) {
		c.s[1].Stop()
		c.Never(4*time.Minute, "taken over while a replica is down", func() bool { return s.tries.Load() > 0 })
		c.s[1].Start()
		c.Within(45*time.Second, "all three in sync", func() bool { return c.whole(0, 1, 2) })
	})
}

// A server that never comes back is dropped first.
func TestATakeoverFollowsTheDropOfAnOfflineServer(t *testing.T) {
	var s successor
	abandon(t, &s, func(t *testing.T, c *scene) {
		c.add(1)
		c.s[1].Stop()
		c.Within(8*time.Minute, "three in sync", func() bool { return c.whole(0, 2, 3) })
	})
}

func TestATakeoverThatFailsIsTriedAgainLessAndLessOften(t *testing.T) {
	metatest.Long(t)
	s := successor{busy: func(context.Context, metapb.MetaClient, *metatest.Volume) error { return errors.New("unreachable") }}
	abandon(t, &s, func(t *testing.T, c *scene) {
		time.Sleep(time.Hour)
		if n := s.tries.Load(); n < 12 || n > 24 {
			t.Errorf("%d tries in an hour", n)
		}
	})
}

func TestANewLeaderTakesOverAgain(t *testing.T) {
	var ended chan error
	first := true
	s := successor{}
	s.busy = func(ctx context.Context, _ metapb.MetaClient, _ *metatest.Volume) error {
		if !first {
			return nil
		}
		first = false
		<-ctx.Done()
		ended <- context.Cause(ctx)
		return ctx.Err()
	}
	abandon(t, &s, func(t *testing.T, c *scene) {
		ended = make(chan error, 1)
		c.Within(time.Minute, "being taken over", func() bool { return s.opened.Load() != 0 })
		c.Lead()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("it ended with %v", err)
		}
		c.Within(time.Minute, "all three in sync", func() bool { return c.whole(0, 1, 2) })
		if f := c.file(t); !f.Clean || f.Epoch != c.v.Epoch+2 {
			t.Errorf("taken over: %v", f)
		}
	})
}

// All replicas of a chunk are unverified, except one on a server that never comes back, which may
// have the only good copy of a block. The file's other chunks are made whole without it.
func TestAChunkThatWaitsForAServerKeepsNoFileFromBeingTakenOver(t *testing.T) {
	s := successor{busy: func(ctx context.Context, meta metapb.MetaClient, v *metatest.Volume) error {
		held := []*metapb.Held{{File: v.File, Epoch: v.Epoch, Unreconciled: []uint32{0}}}
		_, err := meta.Renew(ctx, &metapb.RenewRequest{Client: v.ID, Held: held})
		return errors.Join(err, errors.New("a chunk waits for a server"))
	}}
	abandon(t, &s, func(t *testing.T, c *scene) {
		c.s[1].Stop()
		c.s[0].Torn.Store(true)
		c.s[0].Crash(sessions.CauseMachineDied, metatest.Keys(c.v.File, 1)...)
		c.s[0].Start()
		c.Within(8*time.Minute, "the others in sync on two", func() bool {
			for _, k := range metatest.Keys(c.v.File, chunks)[1:] {
				if !slices.Equal(c.Chunk(k.File, k.Index).Insync, c.ids(0, 2)) {
					return false
				}
			}
			return true
		})
		if got := c.Chunk(c.v.File, 0); !slices.Equal(got.Insync, c.ids(0, 1)) {
			t.Errorf("the chunk that waits: %+v", got)
		}
		tries := s.tries.Load()
		c.Never(effort.Watch(t, 20*time.Minute), "taken over again for nothing", func() bool { return s.tries.Load() > tries })
	})
}

func TestATakeoverThatKeptFailingIsRetriedWhenAServerReturns(t *testing.T) {
	var repaired atomic.Bool
	s := successor{busy: func(context.Context, metapb.MetaClient, *metatest.Volume) error {
		if repaired.Load() {
			return nil
		}
		return errors.New("unreachable")
	}}
	abandon(t, &s, func(t *testing.T, c *scene) {
		c.Within(3*time.Minute, "a long pause begins", func() bool { return s.tries.Load() == 5 })
		repaired.Store(true)
		c.s[1].Stop()
		c.s[1].Start()
		c.Within(7*time.Second, "taken over", func() bool { return c.file(t).Clean })
	})
}

// The last file is degraded, so its rebuild waits for the takeover.
func TestTheFilesOfADeadHostAreTakenOverWithoutPauses(t *testing.T) {
	const files, each = 200, 200 * time.Millisecond
	var first, last, degraded atomic.Int64
	var done atomic.Int32
	s := successor{busy: func(context.Context, metapb.MetaClient, *metatest.Volume) error {
		first.CompareAndSwap(0, time.Now().UnixNano())
		time.Sleep(each)
		last.Store(time.Now().UnixNano())
		done.Add(1)
		return nil
	}}
	synctest.Test(t, func(t *testing.T) {
		c := &scene{Cluster: metatest.New(t)}
		defer c.Close()
		c.TakeOver = func(ctx context.Context, meta metapb.MetaClient, as *metapb.Client, f *metapb.FileInfo) error {
			if f.Path == otherFile(files-1) {
				degraded.Store(time.Now().UnixNano())
			}
			return s.takeOver(ctx, meta, as, f)
		}
		c.Lead()
		c.add(3)
		c.Config("mds.wd.takeover_tout", "10s")
		for i := range files {
			c.Create(otherFile(i), 3, 2)
			c.v = c.Client('a', 1).Open(otherFile(i))
			c.v.Allocate(1)
		}
		c.drop(t, 2)
		c.Within(time.Hour, "all are taken over", func() bool { return done.Load() == files })
		if took := time.Duration(last.Load() - first.Load()); took > files*each/10 {
			t.Errorf("%d takeovers took %v", files, took)
		}
		if waited := time.Duration(degraded.Load() - first.Load()); waited > each {
			t.Errorf("the degraded file waited for %v", waited)
		}
	})
}

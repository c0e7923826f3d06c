package upgrade

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// lab is a real leader with four chunk servers, under virtual time.
type lab struct {
	metapb.MetaClient
	cluster *metatest.Cluster
	servers []*metatest.Server
	down    atomic.Bool // no metadata server answers

	mu     sync.Mutex
	delays *rand.Rand
}

func inLab(t *testing.T, seed uint64, f func(*testing.T, *lab)) {
	synctest.Test(t, func(t *testing.T) {
		l := &lab{cluster: metatest.New(t), delays: rand.New(rand.NewPCG(seed, 0))}
		defer l.cluster.Close()
		l.cluster.Lead()
		for i := range 4 {
			l.servers = append(l.servers, l.cluster.Add(fmt.Sprint("host", i)))
		}
		synctest.Wait() // until they have attached
		f(t, l)
	})
}

// call delays a request and its answer, so that those of several hosts cross.
func call[Request, Reply any](ctx context.Context, l *lab, f func(context.Context, Request) (*Reply, error), r Request) (*Reply, error) {
	l.mu.Lock()
	there, back := time.Duration(l.delays.IntN(200))*time.Millisecond, time.Duration(l.delays.IntN(200))*time.Millisecond
	l.mu.Unlock()
	time.Sleep(there)
	defer time.Sleep(back)
	if l.down.Load() {
		return nil, status.Error(codes.Unavailable, "down")
	}
	return f(ctx, r)
}

func (l *lab) Create(ctx context.Context, r *metapb.CreateRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	return call(ctx, l, l.cluster.Leader().Create, r)
}

func (l *lab) Remove(ctx context.Context, r *metapb.RemoveRequest, _ ...grpc.CallOption) (*metapb.RemoveReply, error) {
	return call(ctx, l, l.cluster.Leader().Remove, r)
}

func (l *lab) List(ctx context.Context, r *metapb.ListRequest, _ ...grpc.CallOption) (*metapb.ListReply, error) {
	return call(ctx, l, l.cluster.Leader().List, r)
}

func (l *lab) Status(ctx context.Context, r *metapb.StatusRequest, _ ...grpc.CallOption) (*metapb.StatusReply, error) {
	reply, err := call(ctx, l, l.cluster.Leader().Status, r)
	if err == nil {
		reply.Mds = sound(3).Status.Mds
	}
	return reply, err
}

func (l *lab) host(name string) Host {
	return Host{Name: name, Version: "old", Waiting: func(string) {},
		Cluster: Cluster{Meta: l, Answers: func(context.Context, string) bool { return true }, CallTime: 15 * time.Second}}
}

// restartWithin returns what becomes of a restart that may wait so long.
func (h Host) restartWithin(t *testing.T, limit time.Duration) (restarted bool, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	err = h.Restart(ctx, ChunkServer, func(context.Context) error { restarted = true; return nil })
	return restarted, err
}

func TestHostsThatAreUpgradedAtOnceRestartOneDaemonAtATime(t *testing.T) {
	for seed := range uint64(5) {
		inLab(t, seed, func(t *testing.T, l *lab) {
			l.cluster.Create("/v", 3, 2)
			v := l.cluster.Client('a', 1).Open("/v")
			v.Reconcile()
			v.Allocate(4)
			var down atomic.Int32
			var hosts sync.WaitGroup
			for i, server := range l.servers {
				hosts.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
					defer cancel()
					err := l.host(fmt.Sprint("host", i)).Restart(ctx, ChunkServer, func(context.Context) error {
						if n := down.Add(1); n > 1 {
							t.Errorf("seed %d: %d servers are down", seed, n)
						}
						server.Stop()
						hosts.Go(func() { // it is back only after the lock has been given up
							time.Sleep(2 * serverSettleTime)
							down.Add(-1)
							server.Start()
						})
						return nil
					})
					if err != nil {
						t.Errorf("seed %d: %v", seed, err)
					}
				})
			}
			hosts.Wait()
			if left, err := l.host("").Cluster.Volumes(t.Context()); len(left) != 1 {
				t.Errorf("seed %d: the namespace has %v, %v", seed, left, err)
			}
		})
	}
}

func TestTheLockOfADeadHostOutlivesAnElectionAndExpires(t *testing.T) {
	inLab(t, 1, func(t *testing.T, l *lab) {
		if _, err := l.host("").Cluster.lock(t.Context(), "dead.example"); err != nil {
			t.Fatal(err)
		}
		l.cluster.Lead()
		if _, err := l.host("").Cluster.lock(t.Context(), "other"); !errors.Is(err, errLocked) {
			t.Errorf("a second lock: %v", err)
		}
		if restarted, err := l.host("b").restartWithin(t, lockTime-time.Minute); restarted || !errors.Is(err, ErrNotNow) {
			t.Errorf("while the lock lasts: %v, %v", restarted, err)
		}
		if restarted, err := l.host("b").restartWithin(t, 2*time.Minute); !restarted || err != nil {
			t.Errorf("afterwards: %v, %v", restarted, err)
		}
	})
}

func TestARestartWaitsForAClusterThatIsDown(t *testing.T) {
	inLab(t, 1, func(t *testing.T, l *lab) {
		l.down.Store(true)
		if restarted, err := l.host("a").restartWithin(t, time.Minute); restarted || !errors.Is(err, ErrNotNow) {
			t.Errorf("while it is down: %v, %v", restarted, err)
		}
		time.AfterFunc(time.Minute, func() { l.down.Store(false) })
		if restarted, err := l.host("a").restartWithin(t, 2*time.Minute); !restarted || err != nil {
			t.Errorf("when it comes back: %v, %v", restarted, err)
		}
	})
}

func TestTheOnlyReplicaGoesDownOnlyIfThatIsAllowed(t *testing.T) {
	inLab(t, 1, func(t *testing.T, l *lab) {
		l.cluster.Create("/v", 1, 1)
		v := l.cluster.Client('a', 1).Open("/v")
		v.Reconcile()
		v.Allocate(1)
		h := l.host("a")
		if restarted, err := h.restartWithin(t, time.Minute); restarted || !errors.Is(err, ErrWouldPause) {
			t.Errorf("%v, %v", restarted, err)
		}
		h.AllowPause = true
		if restarted, err := h.restartWithin(t, time.Minute); !restarted || err != nil {
			t.Errorf("with a pause allowed: %v, %v", restarted, err)
		}
	})
}

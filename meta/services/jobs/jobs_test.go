package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/retry"
	"pstorage/internal/stall"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/services/jobs/worker"
)

// site is a leader with one kind of job, and real workers.
type site struct {
	t      *testing.T
	leader atomic.Pointer[Dispatcher] // nil: there is none
	work   func(ctx context.Context, host string) error

	mu       sync.Mutex
	due      []Job
	canceled bool
	starts   []start
	running  int
	peak     int
}

type start struct {
	key, host string
	at        time.Time
}

type host struct {
	stop             func()
	cut, lostReplies atomic.Bool
}

func inSite(t *testing.T, jobTime time.Duration, test func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, work: func(ctx context.Context, _ string) error {
			select {
			case <-time.After(jobTime):
			case <-ctx.Done():
			}
			return ctx.Err()
		}}
		s.elect()
		test(s)
	})
}

func (s *site) elect() {
	d := New(func(read func(*fsm.View) error) error { return read(nil) })
	d.Add(Kind{Name: "test",
		Due:      func(*fsm.View, time.Time) []Job { s.mu.Lock(); defer s.mu.Unlock(); return slices.Clone(s.due) },
		Canceled: func(*fsm.View, string) bool { s.mu.Lock(); defer s.mu.Unlock(); return s.canceled }})
	s.leader.Store(d)
	go d.Run(s.t.Context())
}

func (s *site) add(n int, queue string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range n {
		key := fmt.Sprint(queue, i)
		s.due = append(s.due, Job{Key: key, Title: "job " + key, Spec: []byte(key), Queue: queue})
	}
}

func (s *site) run(ctx context.Context, host, key string) error {
	s.mu.Lock()
	s.starts, s.running = append(s.starts, start{key, host, time.Now()}), s.running+1
	s.peak = max(s.peak, s.running)
	s.mu.Unlock()
	err := s.work(ctx, host)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running--; err == nil {
		s.due = slices.DeleteFunc(s.due, func(j Job) bool { return j.Key == key })
	}
	return err
}

func (s *site) host(name string, permitted bool) *host {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	h := &host{stop: func() { cancel(); running.Wait() }}
	s.t.Cleanup(h.stop)
	poll := func(_ context.Context, in *metapb.PollRequest) (*metapb.PollReply, error) {
		if d := s.leader.Load(); d != nil && !h.cut.Load() {
			if reply, err := d.Poll(in, permitted); !h.lostReplies.Load() {
				return reply, err
			}
		}
		return nil, status.Error(codes.Unavailable, "no reply")
	}
	handler := worker.Handler{Slots: 2, Run: func(ctx context.Context, spec []byte, progress func(int64, int64)) error {
		progress(1, 4)
		return s.run(ctx, name, string(spec))
	}}
	running.Go(func() {
		worker.Run(ctx, worker.Config{Host: name, Poll: poll, Handlers: map[string]worker.Handler{"test": handler}, Logger: slog.New(slog.DiscardHandler)})
	})
	return h
}

// after advances the time, and checks the hosts of all attempts, and the running and due jobs.
func (s *site) after(d time.Duration, hosts string, running, due int) {
	s.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	var got strings.Builder
	for _, st := range s.starts {
		got.WriteString(st.host)
	}
	if got.String() != hosts || s.running != running || len(s.due) != due {
		s.t.Fatalf("attempts on %q, %d running, %d due; want %q, %d, %d", got.String(), s.running, len(s.due), hosts, running, due)
	}
}

func TestAHostRunsEachJobOnceWithinItsSlots(t *testing.T) {
	inSite(t, time.Minute, func(s *site) {
		s.add(5, "")
		s.host("a", true)
		s.host("a", true) // a second front end on the host
		s.after(30*time.Second, "aa", 2, 5)
		list := s.leader.Load().List()
		if j := list.Jobs[0]; len(list.Jobs) != 5 || list.Waiting != 3 || !j.Running || j.Host != "a" || j.Done != 1 || j.Total != 4 || j.Title != "job 0" {
			s.t.Error(list)
		}
		s.after(time.Hour, "aaaaa", 0, 0)
		if got := s.leader.Load().List(); s.peak != 2 || len(got.Jobs) != 0 {
			s.t.Errorf("%d jobs ran at once, and these remain: %v", s.peak, got)
		}
	})
}

func TestJobsOfAQueueRunOneAtATimeAcrossLeaders(t *testing.T) {
	inSite(t, time.Minute, func(s *site) {
		s.add(3, "q")
		s.host("a", true)
		s.after(30*time.Second, "a", 1, 3)
		s.elect()
		s.after(time.Hour, "aaa", 0, 0)
		if s.peak != 1 {
			s.t.Errorf("%d jobs ran at once", s.peak)
		}
	})
}

func TestANewLeaderAdoptsRunningJobs(t *testing.T) {
	inSite(t, 10*time.Minute, func(s *site) {
		s.add(1, "")
		a := s.host("a", true)
		s.after(time.Minute, "a", 1, 1)
		s.host("b", true)
		s.leader.Store(nil)
		s.after(time.Minute, "a", 1, 1)
		a.cut.Store(true) // b finds the new leader first
		s.elect()
		s.after(adoptionDelay/2, "a", 1, 1)
		a.cut.Store(false)
		s.after(time.Minute, "a", 1, 1)
		if list := s.leader.Load().List(); list.Jobs[0].StartedUnix != s.starts[0].at.Unix() {
			s.t.Errorf("%v; it started at %d", list, s.starts[0].at.Unix())
		}
		s.after(time.Hour, "a", 0, 0)
	})
}

func TestTheJobOfASilentWorkerMovesAndItsOldAttemptStops(t *testing.T) {
	inSite(t, 10*time.Minute, func(s *site) {
		s.add(1, "")
		a := s.host("a", true)
		s.after(time.Minute, "a", 1, 1)
		s.host("b", true)
		a.cut.Store(true)
		s.after(WorkerTimeout-2*time.Second, "a", 1, 1)
		s.after(time.Minute, "ab", 2, 1)
		a.cut.Store(false)
		s.after(5*time.Second, "ab", 1, 1)
		if got := s.leader.Load().Status("test", "0"); got.Host != "b" || got.Error != "host a stopped responding" {
			s.t.Error(got)
		}
		s.after(time.Hour, "ab", 0, 0)
	})
}

func TestAWorkerThatExitsReturnsItsJobsAtOnce(t *testing.T) {
	inSite(t, 10*time.Minute, func(s *site) {
		s.add(1, "")
		a := s.host("a", true)
		s.after(time.Minute, "a", 1, 1)
		s.host("b", true)
		a.stop()
		s.after(5*time.Second, "ab", 1, 1)
		if got := s.leader.Load().Status("test", "0"); got.Failures != 0 {
			s.t.Error(got)
		}
	})
}

func TestLostRepliesLoseNoJobAndCountNoFailureTwice(t *testing.T) {
	inSite(t, time.Minute, func(s *site) {
		s.work = func(context.Context, string) error { time.Sleep(time.Second); return errors.New("no") }
		s.add(1, "")
		a := s.host("a", true)
		a.lostReplies.Store(true)
		s.after(time.Minute, "", 0, 1)
		work := s.work
		s.work = func(ctx context.Context, host string) error { a.lostReplies.Store(true); return work(ctx, host) }
		a.lostReplies.Store(false)
		s.after(9*time.Second, "a", 0, 1)
		if got := s.leader.Load().Status("test", "0"); got.Failures != 1 || got.Error != "no" {
			s.t.Error(got)
		}
	})
}

func TestFailuresBackOffAndPreferAnotherHost(t *testing.T) {
	inSite(t, 0, func(s *site) {
		s.work = func(context.Context, string) error { return errors.New("no") }
		s.add(1, "")
		s.host("a", true)
		s.after(adoptionDelay+3*time.Second, "a", 0, 1)
		b := s.host("b", true)
		s.after(15*time.Second, "ab", 0, 1)
		b.stop()
		s.after(time.Hour, "abaaaaaaaa", 0, 1)
		for i, st := range s.starts[1:] {
			if pause, least := st.at.Sub(s.starts[i].at), min(maxRetry, firstRetry<<i); pause < least {
				s.t.Errorf("retry %d came after %v, not %v", i, pause, least)
			}
		}
		s.leader.Load().RetryNow("test")
		s.after(3*time.Second, "abaaaaaaaaa", 0, 1)
	})
}

func TestAChangeDuringAFailingAttemptSkipsOneDelay(t *testing.T) {
	inSite(t, 0, func(s *site) {
		s.work = func(context.Context, string) error { time.Sleep(time.Minute); return errors.New("no") }
		s.add(1, "")
		s.host("a", true)
		s.after(time.Minute, "a", 1, 1)
		s.leader.Load().RetryNow("test")
		s.after(adoptionDelay+6*time.Second, "aa", 1, 1)
		s.after(time.Minute+5*time.Second, "aa", 0, 1)
	})
}

func TestAPanicFailsOnlyItsJob(t *testing.T) {
	inSite(t, 0, func(s *site) {
		s.work = func(context.Context, string) error { panic("bug") }
		s.add(1, "")
		s.host("a", true)
		time.Sleep(adoptionDelay + 3*time.Second)
		if got := s.leader.Load().Status("test", "0"); got.Error != "internal error: bug" {
			s.t.Error(got)
		}
	})
}

func TestOnlyACanceledJobIsStopped(t *testing.T) {
	inSite(t, time.Hour, func(s *site) {
		s.add(1, "")
		s.host("a", true)
		s.after(time.Minute, "a", 1, 1)
		s.mu.Lock()
		s.due = nil
		s.mu.Unlock()
		s.after(time.Minute, "a", 1, 0)
		s.mu.Lock()
		s.canceled = true
		s.mu.Unlock()
		s.after(5*time.Second, "a", 0, 0)
	})
}

func TestAConditionNamesTheHostsThatLackTheRole(t *testing.T) {
	inSite(t, time.Hour, func(s *site) {
		condition := func() (what string) {
			s.leader.Load().Conditions(nil, func(c health.Condition) { what = c.What })
			return what
		}
		s.host("c", false)
		if s.after(time.Minute, "", 0, 0); condition() != "" {
			s.t.Error("idle:", condition())
		}
		s.add(1, "")
		if s.after(time.Minute, "", 0, 1); condition() != "test jobs are due, but no host can run them. The admin role is missing on host c" {
			s.t.Error(condition())
		}
		s.host("a", true)
		if s.after(time.Minute, "a", 1, 1); condition() != "" {
			s.t.Error("running:", condition())
		}
	})
}

func TestStaleAndMalformedPollsChangeNothing(t *testing.T) {
	inSite(t, 0, func(s *site) {
		d := s.leader.Load()
		running := []*metapb.JobReport{{Kind: "test", Key: "0"}}
		for i, c := range []struct {
			in   *metapb.PollRequest
			want codes.Code
		}{
			{&metapb.PollRequest{Worker: "w", Host: "a", Sequence: 2, Jobs: running}, codes.OK},
			{&metapb.PollRequest{Worker: "w", Host: "a", Sequence: 1}, codes.Aborted},
			{&metapb.PollRequest{Worker: "w", Sequence: 3}, codes.InvalidArgument},
			{&metapb.PollRequest{Worker: "w", Host: "a", Sequence: 4, Jobs: slices.Repeat(running, maxReports+1)}, codes.InvalidArgument},
		} {
			if _, err := d.Poll(c.in, true); status.Code(err) != c.want || !d.Status("test", "0").Running {
				s.t.Errorf("request %d: %v, %v", i, err, d.Status("test", "0"))
			}
		}
	})
}

func TestAWorkerThatMayNotRunJobsIsQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		var log strings.Builder
		polls := 0
		worker.Run(ctx, worker.Config{Host: "a", Logger: slog.New(slog.NewTextHandler(&log, nil)),
			Poll: func(context.Context, *metapb.PollRequest) (*metapb.PollReply, error) {
				polls++
				return nil, status.Error(codes.PermissionDenied, "no role")
			}})
		if polls > 31 || log.Len() > 0 {
			t.Errorf("%d polls; log: %s", polls, &log)
		}
	})
}

// hang makes all attempts block as in a system call, until the result is called.
func (s *site) hang() (thaw func()) {
	frozen := make(chan struct{})
	s.work = func(context.Context, string) error { <-frozen; return nil }
	return func() { close(frozen) }
}

func (s *site) wantCondition(want string) {
	s.t.Helper()
	got := ""
	s.leader.Load().Conditions(nil, func(c health.Condition) { got = c.What })
	if got != want {
		s.t.Errorf("condition %q, want %q", got, want)
	}
}

func TestAHungJobIsAConditionAndFreesItsSlot(t *testing.T) {
	inSite(t, 0, func(s *site) {
		thaw := s.hang()
		s.add(3, "")
		s.host("a", true)
		s.after(2*time.Minute, "aa", 2, 3)
		s.wantCondition("")
		s.after(2*time.Minute, "aa", 2, 3)
		s.wantCondition("the job job 0 has stalled on host a: no progress for 3 min. 1 other job has stalled too")
		s.after(13*time.Minute, "aaa", 3, 3)
		s.after(5*time.Hour, "aaa", 3, 3) // no attempt piles up behind a hung one
		s.wantCondition("the job job 0 has stalled on host a: no progress for 15 min. 2 other jobs have stalled too")
		thaw()
		s.after(time.Minute, "aaa", 0, 0)
		s.wantCondition("")
	})
}

func TestASlowJobThatMakesProgressHasNoDeadline(t *testing.T) {
	inSite(t, 0, func(s *site) {
		s.work = func(ctx context.Context, _ string) error {
			for range 30 {
				time.Sleep(2 * time.Minute)
				stall.Progress(ctx)
			}
			return ctx.Err()
		}
		s.add(1, "")
		s.host("a", true)
		s.after(50*time.Minute, "a", 1, 1)
		s.wantCondition("")
		s.after(time.Hour, "a", 0, 0)
	})
}

func TestAHungOrFailingPoolDelaysNoOther(t *testing.T) {
	for _, failsAfter := range []time.Duration{5 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			s := &site{t: t}
			s.work = func(ctx context.Context, _ string) error {
				return cmp.Or(retry.Sleep(ctx, failsAfter), errors.New("no"))
			}
			for i := range 100 {
				s.due = append(s.due, Job{Key: fmt.Sprint(i), Spec: []byte("nas"), Pool: "nas"})
			}
			s.elect()
			s.host("a", true)
			time.Sleep(adoptionDelay + 3*time.Second)
			s.mu.Lock()
			s.due = append(s.due, Job{Key: "offsite", Spec: []byte("offsite"), Pool: "offsite"})
			s.mu.Unlock()
			time.Sleep(quietTimeout + 3*time.Second)
			s.mu.Lock()
			defer s.mu.Unlock()
			if !slices.ContainsFunc(s.starts, func(st start) bool { return st.key == "offsite" }) || s.peak > 3 {
				t.Errorf("after failures that take %v, %d jobs ran at once: %v", failsAfter, s.peak, s.starts)
			}
		})
	}
}

package jobs

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/services/jobs/worker"
)

var errNoRoute = errors.New("no route to the repository")

// withHosts starts the hosts a to e. Jobs succeed on those for which reaches returns true. The
// result lists the hosts on which a failure was final.
func (s *site) withHosts(reaches func(host string) bool) (failed func() []string) {
	var final []string
	s.work = func(ctx context.Context, host string) error {
		if reaches(host) {
			return nil
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if !worker.MayDecline(ctx) {
			final = append(final, host)
		}
		return worker.Decline(ctx, errNoRoute)
	}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		s.host(name, true)
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(time.Minute)
	return func() []string { s.mu.Lock(); defer s.mu.Unlock(); return slices.Clone(final) }
}

// progress returns the numbers of attempts and of due jobs after some time.
func (s *site) progress(d time.Duration) (attempts, due int) {
	time.Sleep(d)
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.starts), len(s.due)
}

func TestAJobFindsTheHostThatReachesItsPool(t *testing.T) {
	for _, good := range []string{"a", "c", "e"} {
		inSite(t, 0, func(s *site) {
			failed := s.withHosts(func(host string) bool { return host == good })
			attempts, due := 0, 0
			for range 20 {
				s.add(1, "")
				if attempts, due = s.progress(firstRetry - 1300*time.Millisecond); due > 0 {
					s.t.Fatalf("the job has not reached host %s", good)
				}
			}
			if attempts > 20+4 || len(failed()) > 0 {
				s.t.Errorf("%d attempts at 20 jobs, with failures on %v", attempts, failed())
			}
		})
	}
}

func TestAPoolThatNoHostReachesFailsOnTheHostThatReachedItLast(t *testing.T) {
	inSite(t, 0, func(s *site) {
		lost, back := time.Now().Add(2*time.Minute), time.Now().Add(10*time.Minute)
		failed := s.withHosts(func(host string) bool {
			return host == "c" && time.Now().Before(lost) || host == "e" && time.Now().After(back)
		})
		s.add(1, "")
		time.Sleep(time.Until(lost))
		s.add(1, "")
		time.Sleep(firstRetry)
		if got := s.leader.Load().Status("test", "0"); got.Failures != 1 || got.Error != errNoRoute.Error() || !slices.Equal(failed(), []string{"c"}) {
			s.t.Errorf("%+v, with failures on %v", got, failed())
		}
		if _, due := s.progress(time.Until(back) + maxRetry); due > 0 {
			s.t.Error("the job has not found the host that now reaches its pool")
		}
	})
}

func TestTheLastResortWaitsUntilAllHostsHaveDeclined(t *testing.T) {
	withDueJob(t, func(s *pollingSite) {
		hosts := []string{"a", "b", "c", "d", "e"}
		for _, host := range hosts {
			s.gets(host, "other")
		}
		s.pass(lastResortDelay)
		for i, host := range hosts {
			if !s.gets(host, "test") {
				t.Fatalf("host %s does not get the job", host)
			}
			if i+1 < len(hosts) {
				s.gets(hosts[i+1], "test")
			}
			s.gets("mds", "test")
			if s.gets(host, "test", &metapb.JobReport{Kind: "test", Key: "1", Finished: true, Error: "no route", Declined: true}) {
				t.Fatalf("host %s gets the job again", host)
			}
			if got := s.gets("mds", "test"); got != (i+1 == len(hosts)) {
				t.Fatalf("after host %s, the last resort gets the job: %v", host, got)
			}
		}
	})
}

func TestAJobWithoutAttemptsNeedsTheLastResortOnlyWithoutWorkers(t *testing.T) {
	d := New(nil)
	d.Add(Kind{Name: "merge"})
	d.began = time.Now().Add(-lastResortDelay)
	if !d.NeedsLastResort("merge", "new") {
		t.Error("the job waits although there is no worker")
	}
}

package jobs

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// pollingSite has one due job, and workers that poll only when the test says so.
type pollingSite struct {
	*Dispatcher
	t        *testing.T
	sequence uint64
}

func withDueJob(t *testing.T, test func(*pollingSite)) {
	synctest.Test(t, func(t *testing.T) {
		s, due := &pollingSite{Dispatcher: New(nil), t: t}, []Job(nil)
		s.Add(Kind{Name: "test", MaxRetry: time.Second, Due: func(*fsm.View, time.Time) []Job { return due }})
		s.refresh(nil)
		due = []Job{{Key: "1"}}
		s.Replan("test")
		s.refresh(nil)
		test(s)
	})
}

// gets polls for a host, which has a worker of last resort if it is called mds.
func (s *pollingSite) gets(host, kind string, reports ...*metapb.JobReport) bool {
	s.sequence++
	reply, err := s.Poll(&metapb.PollRequest{Worker: host, Host: host, Sequence: s.sequence, Slots: map[string]uint32{kind: 1},
		LastResort: host == "mds", Jobs: reports}, true)
	if err != nil {
		s.t.Fatal(err)
	}
	return len(reply.Start) > 0
}

func (s *pollingSite) pass(d time.Duration) {
	time.Sleep(d)
	s.refresh(nil)
}

func TestTheLastResortWorksIfNoFrontEndKnowsTheKind(t *testing.T) {
	withDueJob(t, func(s *pollingSite) {
		if s.gets("mds", "test") {
			t.Error("it has not waited for the front ends to find the new leader")
		}
		s.pass(lastResortDelay)
		if s.gets("old", "other") || !s.gets("mds", "test") {
			t.Error("the job has not started")
		}
	})
}

func TestTheLastResortWaitsForAFrontEndUntilThatIsSilent(t *testing.T) {
	withDueJob(t, func(s *pollingSite) {
		s.gets("a", "test")
		s.gets("a", "test") // the order was lost
		s.pass(lastResortDelay)
		if s.gets("mds", "test") {
			t.Error("it has taken the job of a front end")
		}
		s.pass(WorkerTimeout)
		s.pass(planInterval)
		if !s.gets("mds", "test") {
			t.Error("the job has not started")
		}
	})
}

func TestTheLastResortGetsAJobThatHasFailedOnSeveralHosts(t *testing.T) {
	withDueJob(t, func(s *pollingSite) {
		for _, host := range []string{"a", "b", "c"} {
			if !s.gets(host, "test") || s.gets("untried", "test") {
				t.Fatalf("the job is not on %s", host)
			}
			s.gets(host, "test", &metapb.JobReport{Kind: "test", Key: "1", Finished: true, Error: "not mounted"})
			s.pass(planInterval)
			if got := s.gets("mds", "test"); got != (host == "c") {
				t.Errorf("after a failure on %s, the last resort has the job: %v", host, got)
			}
		}
	})
}

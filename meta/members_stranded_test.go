package meta

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// strandedLeader leads three voters, and fails to hand over.
type strandedLeader struct {
	reporters, laterReporters int // before and after an attempt
	attempts                  int
	resigned                  bool
}

func (l *strandedLeader) TransferLeadershipTo(raft.ServerID) error {
	l.attempts++
	l.reporters = l.laterReporters
	return errors.New("the successor lacks entries")
}

func (l *strandedLeader) Voters() int { return 3 }
func (l *strandedLeader) Leads() bool { return !l.resigned }
func (l *strandedLeader) Resign()     { l.resigned = true }

func (l *strandedLeader) handover(began time.Time) *strandedHandover {
	return &strandedHandover{node: l, stranded: &strandedHosts{}, log: slog.New(slog.DiscardHandler), began: began,
		reports: func() (peer, int, int) { return peer{id: 2}, l.reporters, l.reporters }}
}

func TestANewLeaderIgnoresReportsAboutItsPredecessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &strandedLeader{reporters: 1}
		h := l.handover(time.Now())
		for want := range 2 {
			if h.attempt(); l.attempts != want {
				t.Errorf("%d attempts after %v, want %d", l.attempts, time.Since(h.began), want)
			}
			time.Sleep(strandedAfter)
		}
	})
}

func TestALeaderResignsIfMostVotersReportAfterAFailedHandover(t *testing.T) {
	for _, l := range []*strandedLeader{{reporters: 1, laterReporters: 2}, {reporters: 2, laterReporters: 1}} {
		if l.handover(time.Time{}).attempt(); l.resigned != (l.laterReporters == 2) {
			t.Errorf("%+v", *l)
		}
	}
}

// In a mesh, one cable after the other may fail, each of which strands one host.
func TestAServerTakesLeadershipBackOnlyForANewFault(t *testing.T) {
	for calm, want := range map[time.Duration]int{complaintLifetime: 0, strandedCalm + time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			var s strandedHosts
			s.yield(1)
			time.Sleep(calm)
			for range 60 {
				s.note("host", "leader")
				time.Sleep(time.Second)
			}
			if got := s.count("leader"); got != want {
				t.Errorf("with complaints from %v after its handover, it asks for %d hosts, want %d", calm, got, want)
			}
		})
	}
}

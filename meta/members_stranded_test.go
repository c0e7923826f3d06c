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

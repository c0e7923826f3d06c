package leader_test

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// The leader proposes snapshots in its own context, while their client waits.
func TestAProposalThatEndsWithItsLeaderSendsTheClientToTheNextOne(t *testing.T) {
	watch(t, func(w *watched) {
		l := w.Leader()
		ended, end := context.WithCancel(context.Background())
		end()
		code := func() codes.Code {
			_, err := l.Propose(ended, &fsmpb.Command{})
			return status.Code(leader.Status(err))
		}
		before := code()
		l.Close()
		if after := code(); before != codes.Canceled || after != codes.Unavailable {
			t.Errorf("%v while it leads, and %v afterward", before, after)
		}
	})
}

func TestALeaderThatHasEndedLeavesTheStatusToTheNextOne(t *testing.T) {
	watch(t, func(w *watched) {
		l := w.Leader()
		l.Close()
		if reply, err := l.Status(t.Context(), &metapb.StatusRequest{}); status.Code(err) != codes.Unavailable {
			t.Errorf("%v, with the conditions %v", err, reply.GetConditions())
		}
	})
}

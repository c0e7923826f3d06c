package admin

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// scriptedEvents gives one answer after the other; nil: nobody answers.
type scriptedEvents struct {
	answers []*metapb.ListEventsReply
	after   []uint64
	end     func()
}

func (s *scriptedEvents) ListEvents(_ context.Context, in *metapb.ListEventsRequest, _ ...grpc.CallOption) (*metapb.ListEventsReply, error) {
	s.after = append(s.after, in.After)
	if len(s.answers) == 0 {
		s.end()
		return nil, context.Canceled
	}
	next := s.answers[0]
	if s.answers = s.answers[1:]; next == nil {
		return nil, status.Error(codes.Unavailable, "no leader")
	}
	return next, nil
}

func TestFollowOutlastsElectionsAndRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := func(number uint64, message string) *metapb.ListEventsReply {
			return &metapb.ListEventsReply{Last: number, Events: []*metapb.Event{{Number: number, Message: message}}}
		}
		ctx, end := context.WithCancel(t.Context())
		meta := &scriptedEvents{answers: []*metapb.ListEventsReply{one(7, "a"), nil, one(8, "b"), {Last: 3}, one(3, "c")}, end: end}
		c := New(Config{Dial: func(...client.Option) (*Conn, error) { return &Conn{Events: meta}, nil }})
		var messages string
		err := c.FollowEvents(ctx, EventFilter{}, func(all []views.Event) error {
			for _, e := range all {
				messages += e.Message
			}
			return nil
		})
		if err != nil || messages != "abc" || meta.after[2] != 7 || meta.after[4] != 0 {
			t.Errorf("asked after %v, and got %q, %v", meta.after, messages, err)
		}
	})
}

// An administrator who reads DATA LOSS would not drop the dead disk, and would wait for replicas
// that are never made.
func TestNothingIsCalledLostThatIsNot(t *testing.T) {
	plan := &ReleasePlan{Force: true, Servers: []views.Removal{{ID: 1026, Chunks: 40, Degraded: 40, Status: "offline"}}}
	if question := plan.Question(); strings.Contains(question, "LOSS") || !strings.Contains(question, "and 0 without any replica.") {
		t.Error(question)
	}
	plan.Servers[0].Lost = 1
	if question := plan.Question(); !strings.Contains(question, "and 1 without any replica (DATA LOSS).") {
		t.Error(question)
	}
}

func TestAPlanCoversOnlyTheLossesThatItShowed(t *testing.T) {
	plan := func(status string, lost uint64) *ReleasePlan {
		return &ReleasePlan{true, []views.Removal{{ID: 1026, Status: status, Lost: lost}}}
	}
	for _, c := range []struct {
		shown, now *ReleasePlan
		want       bool
	}{
		{plan("offline", 1), plan("offline", 1), true},
		{plan("offline", 1), plan("active", 9), true},
		{plan("offline", 1), plan("offline", 2), false},
		{plan("active", 1), plan("inactive", 0), false},
	} {
		if got := c.shown.covers(c.now); got != c.want {
			t.Errorf("%v covers %v: %v", c.shown, c.now, got)
		}
	}
}

// The release may wait for one of these servers, even for the released one itself.
func TestWhoWaitsForARemovalSeesWhichServersAreNotUp(t *testing.T) {
	reply := &metapb.StatusReply{Servers: []*metapb.Server{{Id: 1025, State: metapb.Server_ACTIVE, Releasing: true, Members: 40},
		{Id: 1026, State: metapb.Server_ACTIVE},
		{Id: 1027, State: metapb.Server_OFFLINE}, {Id: 1028, State: metapb.Server_DROPPED}, {Id: 1029, State: metapb.Server_INACTIVE, Releasing: true, Members: 2}}}
	p, err := releaseProgress(reply, []uint32{1025, 1029})
	if want := "releasing 2 chunk servers, 42 chunks left; down: 1027, 1029"; p.String() != want || err != nil {
		t.Errorf("%q, %v, want %q", p, err, want)
	}
}

package cluster

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

func TestSinceTakesAgesTimesAndDates(t *testing.T) {
	now := time.Date(2026, 12, 24, 9, 30, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"90m": "2026-12-24 08:00:00", "2d": "2026-12-22 09:30:00", "03:00": "2026-12-24 03:00:00", "23:10:05": "2026-12-23 23:10:05",
		"2026-12-01": "2026-12-01 00:00:00", "2026-12-01 03:04": "2026-12-01 03:04:00", "2026-12-01T03:04:00Z": "2026-12-01 04:04:00",
	} {
		if got, err := parseSince(text, now); err != nil || got.In(now.Location()).Format(time.DateTime) != want {
			t.Errorf("%s: %v, %v; want %s", text, got, err, want)
		}
	}
}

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
		var out strings.Builder
		env := &cmdutil.Env{Out: &out, JSON: true, Timeout: time.Second}
		if err := followEvents(ctx, env, meta, &metapb.ListEventsRequest{}); err != nil {
			t.Fatal(err)
		}
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if len(lines) != 3 || !strings.Contains(lines[2], `"message":"c"`) || meta.after[2] != 7 || meta.after[4] != 0 {
			t.Errorf("asked after %v, and wrote\n%s", meta.after, out.String())
		}
	})
}

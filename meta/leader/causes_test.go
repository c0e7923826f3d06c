package leader_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// outline returns each condition's summary, with the code of its cause if it has one.
func outline(s *metapb.StatusReply) string {
	var lines []string
	for _, c := range s.Conditions {
		if c.Cause != 0 {
			c.Summary += " <- " + s.Conditions[c.Cause-1].Code
		}
		lines = append(lines, c.Summary)
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// stopOne writes to a volume beside 300 empty ones, and stops a server that has its data. It
// returns the status before and after.
func stopOne(t *testing.T, c *metatest.Cluster, s []*metatest.Server) (before, after *metapb.StatusReply) {
	v := c.Client('a', 1).Open("/f")
	v.Allocate(16)
	leave(t, c, v)
	createVolumes(c, 300)
	time.Sleep(2 * time.Second)
	before = wellbeing(t, c)
	s[0].Stop()
	time.Sleep(10 * time.Second)
	return before, wellbeing(t, c)
}

func TestADeadServerIsOneCauseAndHidesNothing(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		before, after := stopOne(t, c, s)
		want := fmt.Sprintf(`Chunk server %d on host a is down. Too few chunk servers are available to rebuild the missing replicas.
Only 2 hosts are available, so new data gets 2 of 3 replicas. <- chunk-server-down
Volume f has chunks with fewer than 3 replicas. The missing replicas are on chunk server %[1]d. <- chunk-server-down`, s[0].ID)
		if got := outline(after); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
		if was, is := before.Allocatable.Available, after.Allocatable.Available; is == 0 || is >= was {
			t.Errorf("allocatable space went from %d to %d", was, is)
		}
	})
}

func TestARebuildIsPredictedOnlyIfItIsPossible(t *testing.T) {
	play(t, 4, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		_, after := stopOne(t, c, s)
		if got := outline(after); !strings.Contains(got, "down. A rebuild of the missing replicas starts within 5 min.") || len(after.Conditions) != 2 {
			t.Errorf("got\n%s", got)
		}
		time.Sleep(3 * time.Minute)
		if got := outline(wellbeing(t, c)); !strings.Contains(got, "starts within 2 min.") {
			t.Errorf("three minutes later:\n%s", got)
		}
	})
}

func TestASecondFailureIsNoAllClear(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		ended := func() (codes []string) {
			time.Sleep(time.Minute)
			list, err := c.Leader().ListEvents(t.Context(), &metapb.ListEventsRequest{})
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range list.Events {
				if e.Ended {
					codes = append(codes, e.Code)
				}
			}
			return codes
		}
		stopOne(t, c, s)
		time.Sleep(time.Minute)
		s[1].Stop()
		if codes := ended(); len(codes) > 0 {
			t.Errorf("with two servers down, %v are reported as cleared", codes)
		}
		s[0].Start()
		s[1].Start()
		if codes := ended(); !slices.Contains(codes, "chunks-degraded") || !slices.Contains(codes, "placement") {
			t.Errorf("with all servers up, only %v are reported as cleared", codes)
		}
	})
}

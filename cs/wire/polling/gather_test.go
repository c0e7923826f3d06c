package polling

import (
	"testing"
	"time"
)

// speaker is a client in virtual time: it sends a request every gap until so many are unanswered.
// Looking at the clock or at the socket takes a microsecond.
type speaker struct {
	clock   time.Time
	gap     time.Duration
	largest int
	burst   bool // all at once
}

func (s *speaker) now() time.Time {
	s.clock = s.clock.Add(time.Microsecond)
	return s.clock
}

// took returns how long the gatherer waits when the client has all of its answers.
func (s *speaker) took(g *gatherer) time.Duration {
	begin := s.clock
	if g.due(begin) {
		g.wait(s.now, func() int {
			n := min(int(s.now().Sub(begin)/s.gap), s.largest)
			if s.burst && n > 0 {
				n = s.largest
			}
			return 28 * n
		})
	}
	return s.clock.Sub(begin)
}

func TestOnlyRequestsOfABusyClientAreGathered(t *testing.T) {
	for name, c := range map[string]struct {
		speaker
		busy bool
	}{
		"one at a time":    {speaker{gap: 10 * time.Microsecond, largest: 1}, false},
		"some":             {speaker{gap: 10 * time.Microsecond, largest: many - 1}, false},
		"many":             {speaker{gap: 10 * time.Microsecond, largest: 32}, true},
		"many at once":     {speaker{gap: 10 * time.Microsecond, largest: 32, burst: true}, false},
		"many, but slowly": {speaker{gap: 2 * gatherTime, largest: 32}, false},
		"nothing":          {speaker{gap: time.Hour, largest: 1}, false},
	} {
		s, g := c.speaker, &gatherer{}
		s.clock = time.Unix(1e9, 0)
		if took := s.took(g); took > many*(s.gap+gatherTime) && took > 2*gatherTime {
			t.Errorf("%s: listened for %v", name, took)
		}
		for range 10 {
			want := time.Duration(0)
			if c.busy {
				want = gatherTime
			}
			if took := s.took(g); took < want || took > want+5*time.Microsecond {
				t.Errorf("%s: waited %v, want %v", name, took, want)
			}
		}
	}
}

func TestAClientMayBecomeBusyAndCalmAgain(t *testing.T) {
	s, g := speaker{clock: time.Unix(1e9, 0), gap: 10 * time.Microsecond, largest: 1}, &gatherer{}
	for _, largest := range []int{1, 32, 1, 32} {
		s.largest = largest
		s.clock = s.clock.Add(listenInterval)
		s.took(g)
		if g.busy != (largest > many) {
			t.Errorf("with %d requests under way: busy %v", largest, g.busy)
		}
	}
}

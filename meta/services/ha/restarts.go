package ha

import (
	"slices"
	"time"

	"pstorage/meta/fsm/fsmpb"
)

// keptRestarts is how many restarts of a node's daemon are remembered.
const keptRestarts = 16

// noteRestart records that a node attends with another process. A daemon that is restarted within
// its lease is never silent, but interrupts its clients each time. s.mu is held.
func (s *Service) noteRestart(node string) {
	all := append(s.restarts[node], time.Now())
	s.restarts[node] = all[max(0, len(all)-keptRestarts):]
}

// restartsSince counts the recent restarts of a node's daemon after some time. s.mu is held.
func (s *Service) restartsSince(node string, since time.Time) (n int) {
	for _, at := range s.restarts[node] {
		if at.After(since) && time.Since(at) < s.settings.ServePeriod {
			n++
		}
	}
	return n
}

// arrival returns when a resource came to its node, rounded up; zero: that is not recorded.
func arrival(r *fsmpb.Resource) time.Time {
	for _, e := range slices.Backward(r.Events) {
		if e.From != e.To {
			return time.Unix(e.Time+1, 0)
		}
	}
	return time.Time{}
}

package ha

import (
	"maps"
	"slices"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/services/ha/decide"
)

const (
	// failTimeout is how long a resource may fail where it is before it is tried on another node.
	failTimeout = 5 * time.Second
	// firstRetry and lastRetry bound that time for a broken resource. Its node retries it meanwhile.
	firstRetry = 10 * time.Second
	lastRetry  = time.Minute
)

// recovered is the reason of the event by which a broken resource clears itself.
const recovered = "it works again"

// watchFailures notes since when resources do not work where they are. s.mu is held.
func (s *Service) watchFailures() {
	for name, r := range s.resources {
		if s.reported(r) != hapb.Serving_FAILED {
			delete(s.failing, name)
		} else if _, known := s.failing[name]; !known {
			s.failing[name] = time.Now()
		}
	}
	maps.DeleteFunc(s.failing, func(name string, _ time.Time) bool { return s.resources[name] == nil })
}

// reported returns the state of a resource under its node's present order; STOPPED if that is not
// known. s.mu is held.
func (s *Service) reported(r *fsmpb.Resource) hapb.Serving_State {
	if x := s.sessions[r.Node]; x != nil && !x.ended && x.follows(r.Name) {
		return x.serving(r.Name).GetState()
	}
	return hapb.Serving_STOPPED
}

// failureTimeout returns how long a resource may fail on its node. For a broken one, that doubles
// with each retry.
func failureTimeout(r *fsmpb.Resource) time.Duration {
	if r.Broken == "" {
		return failTimeout
	}
	retries := 0
	for _, e := range slices.Backward(r.Events) {
		if e.Kind != fsm.Unfit {
			break
		}
		retries++
	}
	return retry.Delay(retries, firstRetry, lastRetry)
}

// hasRecovered reports whether a broken resource works again. s.mu is held.
func (s *Service) hasRecovered(r *fsmpb.Resource) bool {
	return r.Broken != "" && s.life(r.Node) == decide.Alive && s.reported(r) == hapb.Serving_SERVING
}

// recoveries returns the entries that clear the mark of such resources. s.mu is held.
func (s *Service) recoveries() (out []*fsmpb.PlaceResource) {
	for name, r := range s.resources {
		if s.hasRecovered(r) && !s.moves[name].busy() && !s.isProposed(name) {
			out = append(out, s.entry(name, r.Node, recovered, fsm.Mended))
		}
	}
	return out
}

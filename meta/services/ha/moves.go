package ha

import (
	"errors"
	"fmt"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/services/ha/decide"
)

const (
	// prepareTimeout is how long the new node may prepare, while the present one serves.
	prepareTimeout = 2 * time.Second
	// handOverTimeout is how long the present node may take to end what it has begun. Clients bear
	// such a pause. If it takes longer, the node serves on.
	handOverTimeout = 3 * time.Second
	// sharedTimeout is that time for targets that share an address, which may have hundreds of volumes
	// to close. It stays below the path timeouts of initiators.
	sharedTimeout = 8 * time.Second
	// programTimeout is that time for a resource with programs or file systems. It is not served while
	// it ends, and would have to be started again if it took too long: so it is given time.
	programTimeout = time.Minute
	// answerTimeout is how much later its answer may come.
	answerTimeout = 2 * time.Second
	// stopTimeout is how long a resource may take that is stopped by force.
	stopTimeout = 30 * time.Second
	// arriveTimeout is how long an administrator waits for the resource to be served on its new node,
	// besides the time that its parts take.
	arriveTimeout = 17 * time.Second
	// handOvers is how often a move by request is tried. Those from drained nodes go on.
	handOvers = 3
	// firstRest and lastRest bound the pause between two tries.
	firstRest = time.Second
	lastRest  = 30 * time.Second
)

// timeOf returns how long a node may take to hand a resource over.
func timeOf(r *fsmpb.Resource) time.Duration {
	for _, p := range r.GetSettings().GetParts() {
		if p.Kind == fsm.MountPart || p.Kind == fsm.UnitPart || p.Kind == fsm.ScriptPart {
			return programTimeout
		}
		if p.Kind == fsm.TargetsAtPart {
			return sharedTimeout
		}
	}
	return handOverTimeout
}

// phase is how far a move has come.
type phase int

const (
	preparing phase = iota // the new node gets ready
	handing                // the present node ends
	arriving               // the new node starts
)

// move is a move from a node that is alive, which has to stop before.
type move struct {
	from, to, why string
	kind          uint32 // of the event
	force         bool   // the present node stops whatever that takes
	drain         bool   // it is made because the present node is drained
	stalled       bool   // the present node is cut off from the chunk servers
	network       bool   // a network fault is the cause
	broken        bool   // the resource stays broken until it works
	phase         phase
	began         time.Time // of the phase
	notBefore     time.Time
	tries         int

	done     chan struct{} // closed at the end if somebody waits; nil: nobody does
	err      error
	warnings []string // for the administrator who waits
}

func (m *move) enter(p phase) { m.phase, m.began = p, time.Now() }

// busy reports whether a move is taking the resource from its node right now. Between two tries,
// and while the new node starts it, the resource fails over like any other. m may be nil.
func (m *move) busy() bool { return m != nil && m.phase != arriving && !m.resting() }

func (m *move) resting() bool { return time.Now().Before(m.notBefore) }

// end ends a move. s.mu is held.
func (s *Service) end(name string, m *move, err error) {
	delete(s.moves, name)
	if m.err = err; m.done != nil {
		close(m.done)
	}
	if err != nil {
		s.log.Info("resource move failed", "resource", name, "to", s.nameOf(m.to), "reason", err)
		s.tell("ha-move-failed", name, "the move to node "+s.nameOf(m.to)+" failed: "+err.Error())
	}
}

// advance takes the next step of each move, and returns the entries for those whose resource is
// served nowhere. s.mu is held.
func (s *Service) advance() (out []*fsmpb.PlaceResource) {
	for name, m := range s.moves {
		if s.isProposed(name) {
			continue
		}
		if err := s.obstacle(name, m); err != nil {
			s.end(name, m, err)
		} else if !m.resting() && s.step(name, m) {
			e := s.entry(name, m.to, m.why, m.kind)
			e.Event.NetworkFault = m.network
			if m.broken {
				e.Broken = "it keeps failing; most recently, " + m.why
			}
			out = append(out, e)
		}
	}
	return out
}

// obstacle tells why a move cannot go on. s.mu is held.
func (s *Service) obstacle(name string, m *move) error {
	r, at := s.resources[name], m.from
	if m.phase == arriving {
		at = m.to
	}
	switch {
	case r == nil || r.GetSettings().GetStopped():
		return errors.New("it was stopped or deleted during the move")
	case r.Node != at:
		return fmt.Errorf("it failed over to node %s during the move", s.nameOf(r.Node))
	case s.life(m.to) == decide.Dead, m.phase != arriving && s.life(m.to) != decide.Alive:
		return fmt.Errorf("node %s is down", s.nameOf(m.to))
	case m.drain && m.phase == preparing && !s.nodes[m.from].GetDrained():
		return fmt.Errorf("node %s is no longer drained", s.nameOf(m.from))
	}
	return nil
}

// step goes on with a move. It returns true if nothing of the resource is left on its node, so that
// the other node may have it (R16stopped). s.mu is held.
func (s *Service) step(name string, m *move) bool {
	switch m.phase {
	case preparing:
		if m.force || s.sessions[m.to].serving(name).GetState() == hapb.Serving_PREPARED || time.Since(m.began) >= prepareTimeout {
			m.enter(handing)
		}
	case handing:
		if s.life(m.from) == decide.Dead {
			return true
		}
		return s.handed(name, m)
	case arriving:
		s.arrive(name, m)
	}
	return false
}

// handed tells whether the present node has stopped the resource, by an order that holds still
// (R16orders). s.mu is held.
func (s *Service) handed(name string, m *move) bool {
	x := s.sessions[m.from]
	if x == nil || x.ended {
		return false // the node attends again, or its lease ends
	}
	var last *hapb.Serving
	if action := actionOf(x.orders, name); x.follows(name) && (action == hapb.Order_HAND_OVER || action == hapb.Order_STOP) {
		if last = x.serving(name); last == nil || last.State == hapb.Serving_STOPPED {
			return true
		}
	}
	took := time.Since(m.began)
	switch {
	case m.force && took >= stopTimeout:
		s.end(name, m, fmt.Errorf("node %s cannot stop it: %s", s.nameOf(m.from), last.GetFailure()))
	case m.force:
	case last.GetState() == hapb.Serving_KEPT, took >= timeOf(s.resources[name])+answerTimeout:
		s.retry(name, m, last.GetFailure())
	}
	return false
}

// stopObstacle returns why a forced move is still waiting for the present node; empty: it is not,
// or only briefly. The wait has no limit, because two nodes must never run a resource (R16stopped).
// s.mu is held.
func (s *Service) stopObstacle(r *fsmpb.Resource) string {
	m := s.moves[r.Name]
	if m == nil || !m.force || m.phase != handing || s.reported(r) != hapb.Serving_STOPPING {
		return ""
	}
	failure := s.sessions[r.Node].serving(r.Name).GetFailure()
	if failure == "" && time.Since(m.began) >= failTimeout {
		return "it has not finished"
	}
	return failure
}

// retry has the present node serve on, and tries the move again later. s.mu is held.
func (s *Service) retry(name string, m *move, failure string) {
	if m.tries++; m.done != nil && m.tries >= handOvers {
		s.end(name, m, fmt.Errorf("node %s could not release it in time and continues to serve it: %s", s.nameOf(m.from), failure))
		return
	}
	m.enter(preparing)
	m.notBefore = time.Now().Add(retry.Delay(m.tries-1, firstRest, lastRest))
}

// placed is told that the entry for a resource was committed, or refused. s.mu is held.
func (s *Service) placed(name string, err error) {
	m := s.moves[name]
	switch {
	case m == nil:
		if err != nil {
			s.log.Warn("cannot commit a placement decision; retrying", "resource", name, "error", err)
		}
	case err != nil || m.done == nil:
		s.end(name, m, err)
	default:
		m.enter(arriving)
	}
}

// arrive waits until the new node serves the resource. s.mu is held.
func (s *Service) arrive(name string, m *move) {
	x := s.sessions[m.to]
	switch last := x.serving(name); {
	case last.GetState() == hapb.Serving_SERVING && last.GetGeneration() == s.resources[name].Generation:
		s.end(name, m, nil)
	case last.GetState() == hapb.Serving_FAILED && last.GetGeneration() == s.resources[name].Generation:
		s.end(name, m, fmt.Errorf("it moved to node %s but failed there: %s", s.nameOf(m.to), last.GetFailure()))
	case time.Since(m.began) >= timeOf(s.resources[name])+arriveTimeout:
		s.end(name, m, fmt.Errorf("it moved to node %s, which has not started it yet", s.nameOf(m.to)))
	}
}

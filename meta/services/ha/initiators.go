package ha

import (
	"fmt"
	"time"

	"pstorage/internal/english"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/services/ha/decide"
)

// strandedTimeout is how long a target's initiators must have only standby paths before it moves.
// Hosts notice the loss of the same initiator up to 8 s apart.
const strandedTimeout = 12 * time.Second

// stranded describes a target whose owner has no sessions, while standby hosts have some.
type stranded struct {
	hosts      []string // those with the most initiators
	generation uint64   // of the resource
	since      time.Time
}

// Initiators knows which hosts the initiators of targets are logged in to.
type Initiators interface {
	// BetterOwners returns, by resource, the hosts that initiators reach if none reaches the owner.
	BetterOwners([]*fsmpb.Target) map[string][]string
	// MissingPaths returns, by resource and host, the initiators that are logged in only elsewhere.
	MissingPaths([]*fsmpb.Target) map[string]map[string][]string
}

// FollowInitiators has targets move to hosts that their initiators reach.
func (s *Service) FollowInitiators(i Initiators) {
	s.reading.Lock()
	defer s.reading.Unlock()
	s.initiators = i
}

// strandingWarnings names the initiators that a move of a resource would leave without an active
// path. It returns at most one warning. s.mu is held.
func (s *Service) strandingWarnings(r *decide.Resource, to string) []string {
	names := r.Strands(to)
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("moving %s to host %s leaves %s without an active path (log in to that host's portals)",
		r.Name, s.nameOf(to), english.Names("initiator", names, len(names)))}
}

// noteStranded records since when resources have had better owners. s.mu is held.
func (s *Service) noteStranded(better map[string][]string) {
	all := map[string]stranded{}
	for name, hosts := range better {
		next := stranded{hosts, s.resources[name].GetGeneration(), time.Now()}
		if last, known := s.stranded[name]; known && last.generation == next.generation {
			next.since = last.since
		}
		all[name] = next
	}
	s.stranded = all
}

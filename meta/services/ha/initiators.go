package ha

import (
	"time"

	"pstorage/meta/fsm/fsmpb"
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

// FollowInitiators has targets fail over when initiators cannot reach their owners. The function
// returns, by resource, the hosts that the initiators of such targets do reach.
func (s *Service) FollowInitiators(betterOwners func([]*fsmpb.Target) map[string][]string) {
	s.reading.Lock()
	defer s.reading.Unlock()
	s.betterOwners = betterOwners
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

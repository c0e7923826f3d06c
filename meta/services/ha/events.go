package ha

import (
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/events"
)

// report puts a decision into the cluster's log of events. That a resource is broken is a condition
// (Conditions), and an event by that. s.mu is held.
func (s *Service) report(resource string, e *fsmpb.ResourceEvent) {
	from, to := s.nameOf(e.From), s.nameOf(e.To)
	switch e.Kind {
	case fsm.Placed:
		s.tell("ha-resource-placed", resource, "{is|are} assigned to node "+to)
	case fsm.Planned:
		s.tell("ha-resource-moved", resource, "{is|are} moving from node "+from+" to node "+to+": "+e.Why)
	case fsm.Lost, fsm.Unfit:
		s.tell("ha-failover", resource, "{is|are} failing over from node "+from+" to node "+to+": "+e.Why)
	case fsm.Mended:
		if e.Why != recovered { // the end of the condition reports that
			s.tell("ha-resource-retried", resource, "{is|are} being retried: "+e.Why)
		}
	}
}

func (s *Service) tell(code, resource, what string) {
	s.leader.Report(events.Event{Code: code, Objects: []string{resource}, What: what})
}

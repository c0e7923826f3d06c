package ha

import (
	"fmt"
	"slices"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/services/ha/decide"
)

// isAbsent reports whether a node's host is in maintenance or is being removed. Such a node counts
// as drained, and keeps its own setting for afterward.
func isAbsent(v *fsm.View, node string) bool {
	for _, a := range v.Absences().Hosts {
		if slices.Contains(a.Identities, node) {
			return true
		}
	}
	return false
}

// checkUndrain refuses to end a drain that would continue anyway.
func (s *Service) checkUndrain(node string) error {
	return s.leader.View(func(v *fsm.View) error {
		if isAbsent(v, node) {
			return refused("the host is in maintenance or is being removed; see \"pstorage host list\"")
		}
		return nil
	})
}

// Obstacles returns why resources could not leave a node without stopping some client's I/O.
func (s *Service) Obstacles(node string) ([]string, error) {
	if err := s.read(); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	all, undecided := s.obstacles(node)
	if undecided {
		return nil, fmt.Errorf("not all HA nodes have reported: %w", leader.ErrNotYet)
	}
	return all, nil
}

// obstacles is Obstacles. undecided says that missing reports may change the answer. s.mu is held.
func (s *Service) obstacles(node string) (all []string, undecided bool) {
	state := s.state()
	for name, r := range s.resources {
		if r.Node != node || r.GetSettings().GetStopped() {
			continue
		}
		d := s.describeResource(r, time.Now())
		undecided = undecided || d.AwaitsPaths(state.Nodes)
		if to, excuse := decide.Choose(state, d, ""); to == "" {
			all = append(all, fmt.Sprintf("resource %s cannot move (%s)", name, excuse))
		} else {
			all = append(all, s.strandingWarnings(&d, to)...)
		}
	}
	slices.Sort(all)
	return all, undecided || len(all) > 0 && slices.ContainsFunc(state.Nodes, func(n decide.Node) bool { return n.Life == decide.Perhaps })
}

// Leaving returns the resources that run on a node, or have left it and are not served yet.
func (s *Service) Leaving(node string) (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, r := range s.resources {
		status, _ := s.statusOf(r)
		arriving := status == hapb.Resource_STARTING || status == hapb.Resource_MOVING
		left := len(r.Events) > 0 && r.Events[len(r.Events)-1].From == node
		if s.occupies(r, node) || arriving && left {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

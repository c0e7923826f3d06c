package ha

import (
	"net/netip"
	"slices"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// targetSet describes the iSCSI targets of one resource.
type targetSet struct {
	shared  []string                // their names, if they share addresses
	secrets bool                    // one of them has a CHAP account
	fixed   map[string][]netip.Addr // by host, the addresses of a target that spans hosts
}

// targetSets describes the targets of each resource that has some.
func targetSets(targets []*fsmpb.Target, resources map[string]*fsmpb.Resource) map[string]targetSet {
	sets := map[string]targetSet{}
	for _, t := range targets {
		name := fsm.ResourceOf(t)
		if resources[name] == nil {
			continue
		}
		set := sets[name]
		if len(t.Shared) > 0 {
			set.shared = append(set.shared, t.Name)
		}
		set.secrets = set.secrets || len(fsm.AccountsOf(t)) > 0
		set.fixed = fsm.FixedAddresses(t)
		sets[name] = set
	}
	return sets
}

// resolve returns the name of the resource that an administrator means. The name of a target that
// shares its addresses stands for the resource of all those targets. s.mu is held.
func (s *Service) resolve(name string) string {
	for resource, set := range s.targets {
		if slices.ContainsFunc(set.shared, func(target string) bool { return fsm.TargetResource+target == name }) {
			return resource
		}
	}
	return name
}

// named is resolve with the present state of the log.
func (s *Service) named(name string) (string, error) {
	err := s.read()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resolve(name), err
}

// hasSecrets reports whether any resource has CHAP secrets. s.mu is held.
func (s *Service) hasSecrets() bool {
	for _, set := range s.targets {
		if set.secrets {
			return true
		}
	}
	return false
}

// failure returns why a resource does not work on its node. s.mu is held.
func (s *Service) failure(r *fsmpb.Resource) string {
	return s.sessions[r.Node].serving(r.Name).GetFailure()
}

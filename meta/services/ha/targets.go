package ha

import (
	"net/netip"
	"slices"

	"pstorage/internal/nqn"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/targetpb"
)

// targetSet describes the iSCSI targets of one resource.
type targetSet struct {
	shared  []string // their names, if they share addresses
	secrets bool     // one of them has a CHAP account
	needs   targetpb.Features
	fixed   map[string][]netip.Addr // by host, the addresses of a target that spans hosts
}

// targetSets describes the targets of each resource that has some. What they need of a node is
// complete only if the versions are mixed, because that takes reading the volumes of all LUNs.
func targetSets(v *fsm.View, targets []*fsmpb.Target, resources map[string]*fsmpb.Resource, mixed bool) map[string]targetSet {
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
		set.needs, set.fixed = max(set.needs, featuresFor(v, t, mixed)), fsm.FixedAddresses(t)
		sets[name] = set
	}
	return sets
}

func (s *Service) hasOlderNode() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.sessions {
		if targetpb.FeaturesOf(x.hello) < targetpb.SAN {
			return true
		}
	}
	return false
}

func featuresFor(v *fsm.View, t *fsmpb.Target, mixed bool) targetpb.Features {
	switch {
	case nqn.Is(t.Name):
		return targetpb.NVMe
	case fsm.Spans(t) || fsm.MasksLuns(t) || mixed && fsm.HasMarkedLun(v, t):
		return targetpb.SAN
	case len(t.Shared) > 0 || slices.ContainsFunc(t.Luns, (*fsmpb.Lun).GetKept):
		return targetpb.AnyVolume
	}
	return 0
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

// outdated reports whether a resource is on a node whose version cannot serve it. s.mu is held.
func (s *Service) outdated(r *fsmpb.Resource) bool {
	x := s.sessions[r.Node]
	return x != nil && !x.ended && targetpb.FeaturesOf(x.hello) < s.targets[r.Name].needs && !r.GetSettings().GetStopped()
}

// failure returns why a resource does not work on its node. s.mu is held.
func (s *Service) failure(r *fsmpb.Resource) string {
	if s.outdated(r) {
		return "targetd is too old for the features that the target uses; upgrade it"
	}
	return s.sessions[r.Node].serving(r.Name).GetFailure()
}

package targets

import (
	"cmp"
	"fmt"
	"slices"

	"pstorage/internal/catalog"
	"pstorage/internal/nqn"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/targetpb"
)

// The leader refuses a change that needs a feature on a node that it knows to be older. A node that
// turns out to be older later is not given the targets that it would serve wrongly.

// feature is something that only newer nodes can do.
type feature struct {
	since targetpb.Features
	what  string
}

var (
	serveKept     = feature{targetpb.AnyVolume, "serve an existing volume as a LUN"}
	share         = feature{targetpb.AnyVolume, "serve targets that share an address"}
	endSessions   = feature{targetpb.AnyVolume, "remove an initiator from a running target"}
	maskLuns      = feature{targetpb.SAN, "control the access to single LUNs"}
	enforceGroups = feature{targetpb.SAN, "support LUNs with host groups"}
	keepWWID      = feature{targetpb.SAN, "present a volume of version 0.5 under its WWID"}
	spanHosts     = feature{targetpb.SAN, "serve a target with paths through several hosts"}
	serveNVMe     = feature{targetpb.NVMe, "serve an NVMe subsystem"}
)

// neededBy returns the newest feature without which a node must not be given a target. It reads
// the volumes of all LUNs, so frequent callers skip it for current nodes.
func neededBy(v *fsm.View, t *fsmpb.Target) feature {
	switch {
	case nqn.Is(t.Name):
		return serveNVMe
	case fsm.Spans(t):
		return spanHosts
	case fsm.MasksLuns(t):
		return maskLuns
	case fsm.HasMarkedLun(v, t):
		return keepWWID
	case slices.ContainsFunc(t.Luns, (*fsmpb.Lun).GetKept):
		return serveKept
	}
	return feature{}
}

// neededForPaths is neededBy for a target that spans hosts, or is about to.
func neededForPaths(t *fsmpb.Target) feature {
	if nqn.Is(t.Name) {
		return serveNVMe
	}
	return spanHosts
}

// lacks reports whether a host's last report came from an older node that may still be running.
func (s *Service) lacks(host string, f feature) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.nodes[host]
	return n != nil && !n.left && n.features < f.since
}

func tooOld(node string, f feature) string {
	return fmt.Sprintf("targetd on host %s is too old to %s; upgrade it", node, f.what)
}

// supports refuses a feature on a host that runs an older node.
func (s *Service) supports(host string, f feature) error {
	return s.leader.View(func(v *fsm.View) error { return s.checkFeature(v, host, f) })
}

// checkFeature is supports within a view.
func (s *Service) checkFeature(v *fsm.View, host string, f feature) error {
	if host == "" || f.since == 0 {
		return nil
	}
	// Ordinary targets need keepWWID, so they wait only for a host that was older at its last report.
	if _, how := s.report(host, ""); how == unknown && (f != keepWWID || f.wasMissingOn(v.Host(host))) {
		return notYet("host %s has not reported its version yet", s.nameOf(v, host))
	}
	if s.lacks(host, f) {
		return refused("%s", tooOld(s.nameOf(v, host), f))
	}
	return nil
}

// wasMissingOn reports whether a host's record shows that it lacks the feature. Records do not tell
// the versions before 0.5 apart.
func (f feature) wasMissingOn(h *fsmpb.Host) bool {
	return h != nil && max(targetpb.AnyVolume, targetpb.Features(h.Features)) < f.since
}

// servesNewVolumes refuses a new LUN on an older node that is not on record, and so does not keep
// new volumes from getting marked serial numbers.
func (s *Service) servesNewVolumes(now *current) error {
	return s.leader.View(func(v *fsm.View) error {
		if s.lacks(now.Host, keepWWID) && fsm.MarksSerials(v) {
			return refused("%s", tooOld(now.node, keepWWID))
		}
		return nil
	})
}

// checkAutomatic answers an older node that finds no registered target of a name. It would go on to
// serve the volume of that name as an automatic target, and only an error prevents that.
func checkAutomatic(v *fsm.View, name string) error {
	if _, err := v.Target(name); err != nil && fsm.IsMarkedTarget(v, name) {
		return refused("target %s: this version is too old to %s; upgrade it", name, keepWWID.what)
	}
	return nil
}

// exposures reports the live older nodes if a LUN has host groups. They cannot serve its
// target. The leader keeps them from opening its snapshots and its ploop disk, but they do not end
// the connections that they had before.
func (s *Service) exposures(v *fsm.View, targets []*fsmpb.Target, add func(health.Condition)) {
	hasMask := func(l *fsmpb.Lun) bool { return l.Mask != nil }
	if !slices.ContainsFunc(targets, func(t *fsmpb.Target) bool { return slices.ContainsFunc(t.Luns, hasMask) }) {
		return
	}
	for _, name := range s.liveWithout(enforceGroups) {
		add(health.Condition{Code: catalog.TargetdTooOld, Kind: health.Host, Object: name,
			What: "{runs|run} a targetd that is too old to " + enforceGroups.what})
	}
}

// checkExposure refuses the first mask of a LUN while an older node may be running on any host.
func (s *Service) checkExposure(v *fsm.View) error {
	for _, h := range v.Hosts() {
		if _, how := s.report(h.Id, ""); how == unknown && enforceGroups.wasMissingOn(h) {
			return notYet("host %s has not reported its version yet", h.Name)
		}
	}
	if older := s.liveWithout(enforceGroups); len(older) > 0 {
		return refused("%s", tooOld(older[0], enforceGroups))
	}
	return nil
}

// liveWithout returns the sorted names of the live nodes that lack a feature.
func (s *Service) liveWithout(f feature) (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for host, n := range s.nodes {
		if !n.left && n.features < f.since && s.hearingOf(host) == alive {
			names = append(names, cmp.Or(n.name, host))
		}
	}
	slices.Sort(names)
	return names
}

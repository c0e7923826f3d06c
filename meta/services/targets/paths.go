package targets

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/targetpb"
)

// loginTime is how long an initiator may take to log in to all portals of a target.
const loginTime = 30 * time.Second

// standbySessions returns the sessions of a target on the live hosts other than its owner.
func (s *Service) standbySessions(t *fsmpb.Target) (all []*targetpb.Session) {
	for _, host := range fsm.HostsOf(t) {
		if served, how := s.report(host, t.Name); host != t.Host && how == alive {
			all = append(all, served.GetSessions()...)
		}
	}
	return all
}

// describePaths adds the hosts and the states of the portals of a target that spans hosts.
func (s *Service) describePaths(v *fsm.View, t *fsmpb.Target, out *targetpb.Target) {
	for i, p := range out.Portals {
		served, how := s.report(p.HostId, t.Name)
		works := how == alive && (served.GetRunning() || served != nil && !s.hasOwner(t)) && !slices.Contains(served.Absent, uint32(i))
		p.Host, p.Down = cmp.Or(v.Host(p.HostId).GetName(), p.HostId), t.Enabled && !works && how != unknown
	}
	if out.Status == targetpb.Target_RUNNING {
		out.Failure = strings.Trim(out.Failure+"; "+s.standbyFailures(v, t), "; ")
	}
}

// hasOwner reports whether a target's owner is alive. Otherwise standby hosts fail through no fault
// of their own.
func (s *Service) hasOwner(t *fsmpb.Target) bool {
	_, how := s.report(t.Host, t.Name)
	return how == alive
}

// standbyFailures says why standby paths of a started target do not work; empty: all do.
func (s *Service) standbyFailures(v *fsm.View, t *fsmpb.Target) string {
	var texts []string
	for _, host := range fsm.HostsOf(t) {
		name := s.nameOf(v, host)
		switch served, how := s.report(host, t.Name); {
		case host == t.Host:
		case how == silent:
			texts = append(texts, "targetd on host "+name+" is down")
		case lacksApproval(v, t, host):
			texts = append(texts, unapproved(name))
		case served.GetFailure() != "" && s.hasOwner(t):
			texts = append(texts, "host "+name+": "+served.Failure)
		}
	}
	return strings.Join(texts, "; ")
}

// strandedInitiators returns the initiators that have only standby paths.
func (s *Service) strandedInitiators(t *fsmpb.Target) []string {
	served, how := s.report(t.Host, t.Name)
	if how != alive {
		return nil
	}
	stranded := map[string]bool{}
	for _, x := range s.standbySessions(t) {
		if time.Since(time.Unix(x.SinceUnix, 0)) > loginTime {
			stranded[x.Initiator] = true
		}
	}
	for _, x := range served.GetSessions() {
		delete(stranded, x.Initiator)
	}
	return slices.Sorted(maps.Keys(stranded))
}

// BetterOwners finds the running targets that have sessions only on standby hosts. It returns, by
// resource, the hosts with the most initiators.
func (s *Service) BetterOwners(targets []*fsmpb.Target) map[string][]string {
	better := map[string][]string{}
	for _, t := range targets {
		if !t.Enabled || !fsm.Spans(t) {
			continue
		}
		if owner, _ := s.report(t.Host, t.Name); owner.GetRunning() && len(owner.Sessions) == 0 && len(s.strandedInitiators(t)) > 0 {
			better[fsm.ResourceOf(t)] = s.withMostInitiators(t)
		}
	}
	return better
}

// MissingPaths describes the started targets that span hosts. It returns, by resource and host, the
// initiators that are logged in only to other hosts. A host that has yet to report has no entry.
func (s *Service) MissingPaths(targets []*fsmpb.Target) map[string]map[string][]string {
	missing := map[string]map[string][]string{}
	for _, t := range targets {
		if !t.Enabled || !fsm.Spans(t) {
			continue
		}
		all, byHost := map[string]bool{}, map[string]map[string]bool{}
		for _, host := range fsm.HostsOf(t) {
			if initiators, known := s.initiatorsOn(host, t); known {
				byHost[host] = initiators
				maps.Copy(all, initiators)
			}
		}
		names, absent := slices.Sorted(maps.Keys(all)), map[string][]string{}
		for host, initiators := range byHost {
			absent[host] = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return initiators[name] })
		}
		missing[fsm.ResourceOf(t)] = absent
	}
	return missing
}

// initiatorsOn returns the initiators that are logged in to a target on a live host.
func (s *Service) initiatorsOn(host string, t *fsmpb.Target) (initiators map[string]bool, known bool) {
	served, how := s.report(host, t.Name)
	if how != alive {
		return nil, how != unknown
	}
	initiators = map[string]bool{}
	for _, x := range served.GetSessions() {
		initiators[x.Initiator] = true
	}
	return initiators, true
}

func (s *Service) withMostInitiators(t *fsmpb.Target) (hosts []string) {
	most := 1
	for _, host := range fsm.HostsOf(t) {
		initiators, _ := s.initiatorsOn(host, t)
		switch n := len(initiators); {
		case n > most:
			hosts, most = []string{host}, n
		case n == most:
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// pathConditions reports what a started target that spans hosts lacks apart from its owner.
func (s *Service) pathConditions(v *fsm.View, t *fsmpb.Target, add func(health.Condition)) {
	if failures := s.standbyFailures(v, t); failures != "" {
		add(health.Condition{Code: catalog.TargetStandbyDown, Kind: health.Target, Object: t.Name,
			What: "{has|have} standby paths that do not work: " + failures})
	}
	if names := s.strandedInitiators(t); len(names) > 0 {
		add(health.Condition{Code: catalog.TargetNoActivePath, Kind: health.Target, Object: t.Name,
			What:   "{has|have} only standby paths from " + english.Names("initiator", names, len(names)),
			Advice: "log in to all portals, check the network to host " + s.nameOf(v, t.Host) + ", or move the target (shaman move-to)"})
	}
	var outside []string
	for _, host := range fsm.HostsOf(t) {
		if v.ServingNode(host) == nil {
			outside = append(outside, s.nameOf(v, host))
		}
	}
	if len(outside) > 0 {
		add(health.Condition{Code: catalog.TargetNoFailover, Kind: health.Target, Object: t.Name,
			What: "cannot fail over to or from " + english.Names("host", outside, len(outside))})
	}
}

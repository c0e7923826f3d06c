package targets

import (
	"pstorage/meta/fsm"
	"pstorage/meta/health"
	"pstorage/meta/targetpb"
)

// Failures reports, for the cluster's health, the targets that should run and do not: their
// initiators wait.
func (s *Service) Failures(v *fsm.View, add func(health.Condition)) {
	for _, t := range v.Targets() {
		if !t.Enabled || t.Host == "" {
			continue
		}
		served, how := s.report(t.Host, t.Name)
		name := s.nameOf(v, t.Host)
		c := health.Condition{Severity: health.Blocked, Kind: health.Target, Object: t.Name}
		switch now, failure := state(t, served, how, false); {
		case now == targetpb.Target_FAILED && how == silent:
			c.Code, c.What = "target-down", "its initiators wait: host "+name+", which is to serve it, is not heard of"
			c.Advice, c.Since = "start targetd there; or have another host serve it (iscsi move, or unregister --force and register)", s.lastSeen(t.Host)
		case now == targetpb.Target_FAILED:
			c.Code, c.What, c.Advice = "target-down", "its initiators wait: host "+name+" cannot serve it: "+failure,
				"mend that, or have another host serve it (iscsi move)"
		case failure != "":
			c.Code, c.Severity, c.What = "target-portal-down", health.Degraded, "some of its portals are down on host "+name+": "+failure
		default:
			continue
		}
		add(c)
	}
}

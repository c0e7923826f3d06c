package targets

import (
	"slices"

	"pstorage/internal/catalog"
	"pstorage/internal/nqn"
	"pstorage/internal/nvmeterms"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/targetpb"
)

// Failures reports, for the cluster's health, the targets that should run and do not: their
// initiators wait.
func (s *Service) Failures(v *fsm.View, add func(health.Condition)) {
	add = inOwnTerms(add)
	targets := v.Targets()
	for _, t := range targets {
		if !t.Enabled || t.Host == "" {
			continue
		}
		if fsm.Spans(t) {
			s.pathConditions(v, t, add)
		}
		served, how := s.report(t.Host, t.Name)
		name := s.nameOf(v, t.Host)
		if i := slices.IndexFunc(served.GetSessions(), (*targetpb.Session).GetLunDown); i >= 0 && how == alive {
			add(health.Condition{Code: catalog.TargetLUNDown, Severity: health.Blocked, Kind: health.Target, Object: t.Name,
				What: "cannot serve a LUN on host " + name + ": " + served.Sessions[i].Problem})
		}
		c := health.Condition{Severity: health.Blocked, Kind: health.Target, Object: t.Name}
		switch now, failure := state(t, served, how, false); {
		case now == targetpb.Target_FAILED && how == silent:
			c.Code, c.What = catalog.TargetDown, "{is|are} unavailable because targetd on host "+name+" is down"
			c.Advice, c.Since = "start targetd on the host, or move the target to another host (iscsi move, or unregister "+
				"--force and register)", s.lastSeen(t.Host)
		case now == targetpb.Target_FAILED:
			c.Code, c.What, c.Advice = catalog.TargetDown, "{is|are} unavailable because of an error on host "+name+": "+failure,
				"fix the cause, or move the target to another host (iscsi move)"
		case failure != "":
			c.Code, c.Severity, c.What = catalog.TargetPortalDown, health.Degraded, "{has|have} portals that are down on host "+name+": "+failure
		default:
			continue
		}
		add(c)
	}
}

// inOwnTerms rewords the conditions of subsystems, which also keeps them from being merged with
// those of iSCSI targets.
func inOwnTerms(add func(health.Condition)) func(health.Condition) {
	return func(c health.Condition) {
		if c.Kind == health.Target && nqn.Is(c.Object) {
			c = c.WithDefaults()
			c.What, c.Advice = nvmeterms.Reword(c.What), nvmeterms.Reword(c.Advice)
		}
		add(c)
	}
}

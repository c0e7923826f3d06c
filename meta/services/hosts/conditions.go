package hosts

import (
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// Conditions is a health.Source: hosts that are in maintenance or are being removed, a shutdown,
// disk keys that differ, blocked data ports, and metadata servers that tolerate no failure although
// there are two.
func (s *Service) Conditions(v *fsm.View, add func(health.Condition)) {
	for _, a := range v.Absences().Hosts {
		c := health.Condition{Severity: health.Warning, Kind: health.Host, Object: a.Name, Since: time.Unix(a.Since, 0), Planned: true}
		if a.Removing {
			c.Code, c.What = catalog.HostRemoval, "{is|are} being removed"
			add(c)
			continue
		}
		c.Code, c.What = catalog.HostMaintenance, "{is|are} in maintenance"
		c.Advice = `when the work is done, run "pstorage host maintenance ` + a.Name + ` off"`
		add(c)
		if limit := config.Parse(v.Config()).MaintenanceTimeout; limit > 0 && time.Since(c.Since) > limit {
			c.Cause = c.Identity()
			c.Code, c.Planned, c.Since = catalog.HostMaintenanceOverdue, false, c.Since.Add(limit)
			c.What = "{has|have} been in maintenance for too long. Replicas on the host are not rebuilt if it is down"
			add(c)
		}
	}
	s.shutdown.condition(v, add)
	compareDiskKeys(fsm.DiskKeys(v), s.leader.Daemons().DiskKeys(), add)
	s.ports.conditions(func(id uint32) bool { return s.leader.Sessions().Get(id) != nil }, add)
	if len(v.MetadataServers()) > 1 {
		twoMembers(s.members.List(), add)
	}
}

// twoMembers also covers two members of which one waits for its vote.
func twoMembers(all []*metapb.Mds, add func(health.Condition)) {
	voters := 0
	for _, m := range all {
		if m.Votes() {
			voters++
		}
	}
	c := health.Condition{Code: catalog.MetadataServersTwo}
	switch {
	case voters == 2:
		c.What = "the cluster has two metadata servers, and stops if either one fails"
	case len(all) == 2:
		c.What = "the cluster has two metadata servers, and stops if the leader fails"
	default:
		return
	}
	add(c)
}

package status

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// Codes of conditions: those that report a missing daemon, and those that follow from a missing
// chunk server without affecting clients.
var (
	absences     = []catalog.Code{catalog.ChunkServerDown, catalog.ChunkServerOffline, catalog.MetadataServerDown, catalog.HANodeSilent}
	consequences = []catalog.Code{catalog.ChunksDegraded, catalog.ShardsMissing, catalog.Placement}
)

// Explainer finds the root causes of health conditions.
type Explainer struct {
	Stopped func(absent *health.Condition) bool // whether an administrator stopped the server
	Answers func(host string) bool              // whether the host still responds

	surveyor *surveyor // set by NewMonitor
}

// subject identifies a server.
type subject struct{ kind, object string }

// Explain relates the conditions to each other, so that each cause is reported once. It marks the
// results of planned stops, adds the hosts whose daemons are all missing, blames failed disks for
// their servers, and links consequences to their root causes.
func (e Explainer) Explain(v *fsm.View, all health.List) health.List {
	var absent []*health.Condition
	for i := range all {
		if slices.Contains(absences, all[i].Code) {
			absent = append(absent, &all[i])
		}
	}
	maintained := inMaintenance(v)
	e.markPlanned(all, absent, maintained)
	excuseStandbyPaths(all, absent, maintained)
	hosts := e.deadHosts(v, absent)
	blameMaintenance(absent, hosts, maintained)
	e.blameDisks(v, all, absent)
	linkCauses(all, absent)
	addOutlook(all, absent, maintained, fsm.Shutdown(v).GetServers(), config.Parse(v.Config()).OfflineAfter)
	return append(all, hosts...)
}

// markPlanned marks the servers that an administrator has stopped. If no chunk server has crashed,
// the reduced redundancy is planned too.
func (e Explainer) markPlanned(all health.List, absent []*health.Condition, maintained map[subject]string) {
	stopped, crashed := 0, 0
	for _, c := range absent {
		intended := maintained[subject{c.Kind, c.Object}] != "" || e.Stopped(c)
		if c.Kind != health.Host && c.Code != catalog.ChunkServerOffline && intended {
			c.Planned, c.What = true, "{is|are} stopped"
		}
		if c.Kind == health.ChunkServer && c.Planned {
			stopped++
		} else if c.Kind == health.ChunkServer {
			crashed++
		}
	}
	for i := range all {
		if c := &all[i]; stopped > 0 && crashed == 0 && c.Severity == health.Degraded && slices.Contains(consequences, c.Code) {
			c.Planned = true
		}
	}
}

// excuseStandbyPaths marks the lost standby paths as planned while the only front ends that are
// down are in maintenance.
func excuseStandbyPaths(all health.List, absent []*health.Condition, maintained map[subject]string) {
	serviced, crashed := false, false
	for _, c := range absent {
		if c.Code == catalog.HANodeSilent {
			planned := maintained[subject{c.Kind, c.Object}] != ""
			serviced, crashed = serviced || planned, crashed || !planned
		}
	}
	for i := range all {
		if all[i].Code == catalog.TargetStandbyDown && serviced && !crashed {
			all[i].Planned = true
		}
	}
}

// inMaintenance returns the hosts in maintenance and their servers, each with the host's name.
func inMaintenance(v *fsm.View) map[subject]string {
	out := map[subject]string{}
	for _, a := range v.Absences().Hosts {
		if a.Removing {
			continue
		}
		out[subject{health.Host, a.Name}] = a.Name
		for _, id := range a.Servers {
			out[subject{health.ChunkServer, number(id)}] = a.Name
		}
		for _, id := range a.Members {
			out[subject{health.MetadataServer, fmt.Sprint(id)}] = a.Name
		}
	}
	return out
}

// blameMaintenance makes maintenance the root cause of its missing daemons and hosts.
func blameMaintenance(absent []*health.Condition, hosts health.List, maintained map[subject]string) {
	all := slices.Clone(absent)
	for i := range hosts {
		all = append(all, &hosts[i])
	}
	for _, c := range all {
		if name := maintained[subject{c.Kind, c.Object}]; name != "" && c.Planned {
			c.Cause = health.Identity{Code: catalog.HostMaintenance, Kind: health.Host, Object: name}
		}
	}
}

// Awaiting returns the provisional cause of a condition that waits for a chunk server.
func Awaiting(server uint32) health.Identity {
	return health.Identity{Kind: health.ChunkServer, Object: number(server)}
}

// linkCauses replaces each provisional cause with the condition of that chunk server, or with the
// condition of its host.
func linkCauses(all health.List, absent []*health.Condition) {
	roots := map[health.Identity]health.Identity{}
	for _, c := range absent {
		roots[health.Identity{Kind: c.Kind, Object: c.Object}] = cmp.Or(c.Cause, c.Identity())
	}
	for i := range all {
		if c := &all[i]; c.Cause.Code == (catalog.Code{}) {
			c.Cause = roots[c.Cause]
		}
	}
}

// addOutlook states what will happen to the replicas of missing chunk servers. Only this function
// predicts a rebuild, so that no two messages disagree.
func addOutlook(all health.List, absent []*health.Condition, maintained map[subject]string, booting []uint32, rebuildAfter time.Duration) {
	var affected, suspended, paused bool
	var obstacle string
	for _, c := range all {
		switch c.Code {
		case catalog.ChunksDegraded, catalog.ChunksBlocked:
			affected, obstacle = affected || c.Cause != (health.Identity{}), cmp.Or(obstacle, c.Obstacle)
		case catalog.ChunksOffline, catalog.RecoveryStopped:
			suspended = true
		case catalog.RebuildPaused:
			paused = true
		}
	}
	for _, c := range absent {
		switch {
		case c.Kind != health.ChunkServer || !affected || suspended:
		case obstacle != "":
			c.Outlook = obstacle
		case c.Code == catalog.ChunkServerOffline && paused:
			c.Outlook = rebuildPaused
		case c.Code == catalog.ChunkServerOffline:
			c.Outlook = "The missing replicas are being rebuilt"
		case maintained[subject{c.Kind, c.Object}] != "", slices.ContainsFunc(booting, func(id uint32) bool { return number(id) == c.Object }):
			c.Outlook = "The rebuild is postponed, except for chunks at their last replica"
		default:
			// Whole minutes keep servers that failed together in one message.
			left := max(time.Until(c.Since.Add(rebuildAfter)), time.Second)
			c.Outlook = fmt.Sprintf("A rebuild of the missing replicas starts within %d min", (left+time.Minute-1)/time.Minute)
		}
	}
}

// deadHosts returns a condition for each host that has several daemons, all of which are missing.
// It marks the conditions of these daemons as consequences.
func (e Explainer) deadHosts(v *fsm.View, absent []*health.Condition) (out health.List) {
	if len(absent) < 2 {
		return nil
	}
	runsOn, byMachine := machines(v), map[string][]*health.Condition{}
	for _, c := range absent {
		name := runsOn[subject{c.Kind, c.Object}]
		if c.Kind == health.Host {
			name = c.Object
		}
		byMachine[name] = append(byMachine[name], c)
		delete(runsOn, subject{c.Kind, c.Object})
	}
	for _, name := range runsOn { // these servers are not missing
		delete(byMachine, name)
	}
	for _, name := range slices.Sorted(maps.Keys(byMachine)) {
		if missing := byMachine[name]; name != "" && len(missing) > 1 && !e.Answers(name) {
			out = append(out, deadHost(name, missing))
		}
	}
	return out
}

func deadHost(name string, missing []*health.Condition) health.Condition {
	h := health.Condition{Code: catalog.HostDown, Kind: health.Host, Object: name, Planned: true}
	objects := map[string][]string{}
	for _, c := range missing {
		c.Cause, c.Follows = h.Identity(), c.Code != catalog.ChunkServerOffline // the start of a rebuild is an event of its own
		h.Planned = h.Planned && c.Planned
		if h.Since.IsZero() || !c.Since.IsZero() && c.Since.Before(h.Since) {
			h.Since = c.Since
		}
		objects[c.Kind] = append(objects[c.Kind], c.Object)
	}
	var parts []string
	for _, kind := range []string{health.ChunkServer, health.MetadataServer} {
		if len(objects[kind]) > 0 {
			parts = append(parts, english.Names(kind, objects[kind], len(objects[kind])))
		}
	}
	if len(objects[health.Host]) > 0 {
		parts = append(parts, "targetd")
	}
	h.What = fmt.Sprintf("{is|are} down (%s)", strings.Join(parts, "; "))
	h.Advice = `check the host's power and network. If the host is permanently lost, run "pstorage host remove ` + withoutForms.Replace(name) + `"`
	if h.Planned {
		h.What, h.Advice = fmt.Sprintf("all daemons were stopped (%s)", strings.Join(parts, "; ")), "start the daemons again"
	}
	return h.WithDefaults()
}

// machines returns the names of the machines on which the servers have run last. That of a metadata
// server is known only if a chunk server has the same address.
func machines(v *fsm.View) map[subject]string {
	out, byAddress := map[subject]string{}, map[string]string{}
	for _, s := range v.Servers() {
		if name := s.Generation.GetHost(); name != "" && !s.Dropped {
			out[subject{health.ChunkServer, number(s.Id)}], byAddress[hostOf(s.Address)] = name, name
		}
	}
	for _, m := range v.MetadataServers() {
		if name := byAddress[hostOf(m.Address)]; name != "" {
			out[subject{health.MetadataServer, m.Id}] = name
		}
	}
	return out
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // what is no address has no host
	return host
}

package status

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/monitoring/health"
)

// Checks finds the health conditions of servers. Each exported method is a health.Source.
type Checks struct {
	Sessions *sessions.Registry
	Servers  func(*fsm.View) []*metapb.Server // lists the chunk servers
	Metadata func() []*metapb.Mds             // lists the metadata servers
	Settings func(*fsm.View) config.Settings
	// Disk names the disk on which a chunk server has its "chunks" or its "journal"; empty: unknown.
	Disk func(server uint32, use string) string
}

// UnreachableServers reports chunk servers that have not attached to this leader yet. They need a
// moment after a change of leader, and until then the state of their data is unknown.
func (k *Checks) UnreachableServers(v *fsm.View, add func(health.Condition)) {
	for _, s := range v.Servers() {
		if !s.Dropped && k.Sessions.MayComeBack(s.Id) {
			add(health.Condition{Code: catalog.LeaderChanged, Kind: health.ChunkServer, Object: number(s.Id), Since: k.Sessions.DownSince(s.Id),
				What: "{has|have} not yet reconnected after a change of the metadata leader. The cluster's health will be known in a few seconds"})
		}
	}
}

// ChunkServers reports chunk servers that are missing or failing.
func (k *Checks) ChunkServers(v *fsm.View, add func(health.Condition)) {
	broken := k.Sessions.Paths.Lasting()
	for _, s := range k.Servers(v) {
		c := health.Condition{Kind: health.ChunkServer, Object: number(s.Id), Host: topology.HostName(s.Host, s.Machine)}
		switch {
		case s.State == metapb.Server_DROPPED, k.Sessions.MayComeBack(s.Id):
			continue
		case s.State != metapb.Server_ACTIVE && v.Server(s.Id).Incarnation == 0:
			c.Code, c.What = catalog.ChunkServerUnused, "{was|were} created but never started"
			c.Planned = true
		case s.Replay != nil:
			c.Planned = true
			c.Code, c.What, c.Since = catalog.ChunkServerReplaying,
				"{is|are} replaying the write journal and will serve requests afterward (stat shows the progress)", k.Sessions.DownSince(s.Id)
		case s.State == metapb.Server_INACTIVE:
			c.Code, c.What, c.Since = catalog.ChunkServerDown, "{is|are} down", k.Sessions.DownSince(s.Id)
		case s.State == metapb.Server_OFFLINE:
			c.Code, c.What, c.Since = catalog.ChunkServerOffline, "{is|are} offline", k.Sessions.DownSince(s.Id)
		case k.unanswering(s.Id, broken, &c):
		case s.Failing:
			c.Code, c.What = catalog.ChunkServerFailing, "{has|have} a failing disk or write journal. Replicas are being moved to other chunk servers"
		default:
			continue
		}
		add(c)
	}
	unreachable := k.Sessions.Unreachable()
	for host, paths := range broken {
		if k.Sessions.OnSeveralHosts(paths) {
			unreachable[host] = slices.Sorted(maps.Keys(paths))
		}
	}
	for client, servers := range unreachable {
		if client == sessions.Here { // then all are slow: that is no host's fault
			continue
		}
		add(health.Condition{Code: catalog.ClientUnreachable, Kind: health.Host, Object: client,
			What: "{gets|get} no response from chunk servers that are sending heartbeats: " + Numbers(servers)})
	}
}

// probation is how long a chunk server is still reported after it was readmitted: if its network is
// as bad as before, clients complain again by then.
const probation = 10 * time.Second

// unanswering reports a chunk server that sends heartbeats, but does not answer clients.
func (k *Checks) unanswering(server uint32, broken map[string]sessions.BrokenPaths, c *health.Condition) bool {
	h, known := k.Sessions.HoldDown(server)
	if k.Sessions.Held(server) {
		c.Code, c.Since = catalog.ChunkServerUnanswering, h.Since
		c.What = fmt.Sprintf("{sends|send} heartbeats but did not respond to %s in time. No new replicas are placed there until %s",
			h.Client, h.Until.Format(time.TimeOnly))
		return true
	}
	for _, host := range slices.Sorted(maps.Keys(broken)) {
		if broken[host].Has(server) && !k.Sessions.OnSeveralHosts(broken[host]) {
			c.Code, c.Since = catalog.ChunkServerUnanswering, broken[host][server]
			c.What = fmt.Sprintf("{sends|send} heartbeats but cannot be reached from %s. The volumes in use there prefer other chunk servers", host)
			c.Advice = "allow all traffic between the hosts, and check their routes and MTU"
			return true
		}
	}
	if !known || time.Since(h.Until) > probation {
		return false
	}
	c.Code, c.Since = catalog.ChunkServerUnanswering, h.Since
	c.Severity, c.What = health.Warning, fmt.Sprintf("{is|are} in use again after failing to respond to %s. Another failure "+
		"will cause a longer suspension", h.Client)
	return true
}

// MetadataServers reports metadata servers that are down.
func (k *Checks) MetadataServers(_ *fsm.View, add func(health.Condition)) {
	for _, m := range k.Metadata() {
		if m.State != metapb.Mds_UNAVAIL {
			continue
		}
		c := health.Condition{Code: catalog.MetadataServerDown, Kind: health.MetadataServer, Object: strconv.FormatUint(m.Id, 10),
			What: "{is|are} down", Outlook: "The cluster stops if it loses quorum"}
		if !m.Votes() {
			c.Severity, c.Outlook = health.Warning, "A standby has no vote, so the quorum is not affected"
		}
		add(c)
	}
}

// CountStates counts chunk servers by state.
func CountStates(all []*metapb.Server) (n events.Servers) {
	for _, s := range all {
		switch s.State {
		case metapb.Server_ACTIVE:
			n.Active++
		case metapb.Server_INACTIVE:
			n.Inactive++
		case metapb.Server_OFFLINE:
			n.Offline++
		}
	}
	return n
}

// Numbers formats server IDs as a comma-separated list.
func Numbers(ids []uint32) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(ids), " ", ", "), "[]")
}

func number(id uint32) string { return strconv.FormatUint(uint64(id), 10) }

// Silent returns the chunk servers that are not attached, although they have had the time.
func (k *Checks) Silent(v *fsm.View) (ids []uint32) {
	for _, s := range v.Servers() {
		if !s.Dropped && !k.Sessions.MayComeBack(s.Id) && k.Sessions.Get(s.Id) == nil {
			ids = append(ids, s.Id)
		}
	}
	return ids
}

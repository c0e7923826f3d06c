package leader

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"pstorage/internal/english"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/monitoring/health"
)

// healthInterval is how often the leader checks the cluster's health without being asked: so it
// knows since when a condition holds, and events say so.
const healthInterval = time.Second

// sources lists the checks that make up the cluster's health.
func (l *Leader) sources() []health.Source {
	return []health.Source{l.unreachableServers, l.recoveredMetadata, l.stoppedRecovery, l.diskFaults, l.chunkServers, l.copies,
		l.metadataServers, l.volumes, l.licenseConditions, l.scarceRoom, l.fullServers, l.awaitedBlocks, l.outsideNetworks, l.disks.Conditions}
}

// volumeHealth caches the conditions of each volume: every lookup of a file asks for them.
type volumeHealth struct {
	mu    sync.Mutex
	of    map[string]health.List
	until time.Time
}

// conditions returns the conditions that hold for a volume, the most severe first.
func (l *Leader) conditions(v *fsm.View, path string) health.List {
	c := &l.volumeHealth
	c.mu.Lock()
	defer c.mu.Unlock()
	if start := time.Now(); !start.Before(c.until) {
		c.of = l.health.Look(v).Of(health.Volume)
		c.until = time.Now().Add(max(surveyInterval, time.Since(start)*surveyShare))
	}
	return c.of[strings.TrimPrefix(path, "/")]
}

// Watch adds a source to the cluster's health.
func (l *Leader) Watch(s health.Source) { l.health.Watch(s) }

// watchHealth checks the health at intervals, and has the log of events compare. The intervals grow
// with the time that a check takes, as it does with very many volumes.
func (l *Leader) watchHealth(ctx context.Context) {
	var seen trends
	_ = l.View(seen.recall) // if that fails, this leader is ending
	t := time.NewTimer(healthInterval)
	defer t.Stop()
	var before time.Duration // that the last check took
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		var now health.List
		var servers events.Servers
		start := time.Now()
		err := l.View(func(v *fsm.View) error {
			all := l.servers(v)
			now, servers = l.health.Look(v), countStates(all)
			l.followTrends(&seen, v, all)
			return nil
		})
		took := time.Since(start)
		t.Reset(max(healthInterval, min(before, took)*surveyShare)) // a single hiccup delays no event
		before = took
		if err != nil { // this server does not lead any more
			continue
		}
		l.degradedChunks.forget() // so that the next request for the status counts again
		l.events.Observe(now, servers)
	}
}

func countStates(all []*metapb.Server) (n events.Servers) {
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

// unreachableServers reports chunk servers that have not attached to this leader yet. They need a
// moment after a change of leader, and until then the state of their data is unknown.
func (l *Leader) unreachableServers(v *fsm.View, add func(health.Condition)) {
	for _, s := range v.Servers() {
		if !s.Dropped && l.sessions.MayComeBack(s.Id) {
			add(health.Condition{Code: "leader-changed", Severity: health.Unknown, Kind: health.ChunkServer, Object: number(s.Id), Since: l.sessions.DownSince(s.Id),
				What: "{has|have} not yet reconnected after a change of the metadata leader. The cluster's health will be known in a few seconds"})
		}
	}
}

func (l *Leader) recoveredMetadata(v *fsm.View, add func(health.Condition)) {
	if !l.Verifying() {
		return
	}
	c := health.Condition{Code: "metadata-recovered", Severity: health.Failure,
		What: "the metadata was restored with mds-recover. Volumes cannot be opened until it has been reconciled with the " +
			"chunk servers, which is in progress"}
	for _, id := range l.silent(v) {
		c.Kind, c.Object = health.ChunkServer, number(id)
		c.What = "{has|have} not connected since the metadata was restored with mds-recover. Volumes cannot be opened until " +
			"all chunk servers have reported their replicas"
		c.Advice = "start the chunk server{|s}, or remove permanently lost servers with rm-cs -f"
		add(c)
	}
	if c.Object == "" {
		add(c)
	}
}

func (l *Leader) stoppedRecovery(v *fsm.View, add func(health.Condition)) {
	switch {
	case !l.recovery.Progress().Stopped:
	case licensedSettings(v).ManualRecovery:
		add(health.Condition{Code: "recovery-stopped", Severity: health.Failure,
			What:   "chunk servers are offline, and their replicas are not being rebuilt because the license does not include automatic recovery",
			Advice: "start the chunk servers, or remove permanently lost servers with rm-cs -f"})
	default:
		add(health.Condition{Code: "recovery-stopped", Severity: health.Failure,
			What: "automatic recovery is suspended because too many chunk servers or hosts are offline",
			Advice: "start the chunk servers, remove permanently lost servers with rm-cs -f, or raise mds.wd.max_offline_cs " +
				"and mds.wd.max_offline_cs_hosts"})
	}
}

// chunkServers reports chunk servers that are missing or failing.
func (l *Leader) chunkServers(v *fsm.View, add func(health.Condition)) {
	for _, s := range l.servers(v) {
		c := health.Condition{Severity: health.Degraded, Kind: health.ChunkServer, Object: number(s.Id), Host: s.Machine}
		switch {
		case s.State == metapb.Server_DROPPED, l.sessions.MayComeBack(s.Id):
			continue
		case s.State != metapb.Server_ACTIVE && v.Server(s.Id).Incarnation == 0:
			c.Code, c.What, c.Advice = "chunk-server-unused", "{was|were} created but never started", "start the chunk server{|s} with "+
				"csd, or remove {it|them} with rm-cs"
			c.Planned = true
		case s.Replay != nil:
			c.Planned = true
			c.Code, c.What, c.Since = "chunk-server-replaying",
				"{is|are} replaying the write journal and will serve requests afterward (stat shows the progress)", l.sessions.DownSince(s.Id)
		case s.State == metapb.Server_INACTIVE:
			c.Code, c.What, c.Since = "chunk-server-down", unreachable, l.sessions.DownSince(s.Id)
			c.Advice = "start the chunk server{|s}, or check the host's network"
		case s.State == metapb.Server_OFFLINE:
			c.Code, c.What, c.Since = "chunk-server-offline", "{is|are} offline", l.sessions.DownSince(s.Id)
			c.Advice = "start the chunk server{|s}, or remove permanently lost servers with rm-cs -f"
		case l.unanswering(s.Id, &c):
		case s.Failing:
			c.Code, c.What = "chunk-server-failing", "{has|have} a failing disk or write journal. Replicas are being moved to other chunk servers"
			c.Advice = "check the log for the failed device, replace the device, and restart the chunk server{|s}"
		default:
			continue
		}
		if l.sessions.DiskFault(s.Id) != nil {
			c.Advice = "" // diskFaults has the right one
		}
		add(c)
	}
	for client, servers := range l.sessions.Unreachable() {
		if client == sessions.Here { // then all are slow: that is no host's fault
			continue
		}
		add(health.Condition{Code: "client-unreachable", Severity: health.Degraded, Kind: health.Host, Object: client,
			What:   "{gets|get} no response from chunk servers that other hosts can reach: " + numbers(servers),
			Advice: "check the host's network for an MTU mismatch or packet loss"})
	}
}

// probation is how long a chunk server is still reported after it was taken back: if its network is
// as bad as before, clients complain again by then.
const probation = 10 * time.Second

// unanswering reports a chunk server that sends heartbeats, but does not answer clients.
func (l *Leader) unanswering(server uint32, c *health.Condition) bool {
	h, known := l.sessions.HoldDown(server)
	if !known || time.Since(h.Until) > probation {
		return false
	}
	c.Code, c.Since = "chunk-server-unanswering", h.Since
	c.Advice = "check the network for an MTU mismatch or packet loss, and check the disks. A restarted chunk server is used " +
		"again immediately"
	if l.sessions.Held(server) {
		c.What = fmt.Sprintf("{sends|send} heartbeats but did not respond to %s. No new replicas are placed there until %s", h.Client, h.Until.Format(time.TimeOnly))
		return true
	}
	c.Severity, c.What = health.Warning, fmt.Sprintf("{is|are} in use again after failing to respond to %s. Another failure "+
		"will cause a longer suspension", h.Client)
	return true
}

func (l *Leader) metadataServers(_ *fsm.View, add func(health.Condition)) {
	for _, m := range l.consensus.Metadata() {
		if m.State == metapb.Mds_UNAVAIL {
			add(health.Condition{Code: "metadata-server-down", Severity: health.Degraded, Kind: health.MetadataServer, Object: strconv.FormatUint(m.Id, 10),
				What: unreachable + ". The cluster stops if it loses quorum", Advice: "start the metadata server{|s}, " +
					"or replace permanently lost servers (make-mds, then rm-mds)"})
		}
	}
}

func (l *Leader) scarceRoom(v *fsm.View, add func(health.Condition)) {
	c := health.Condition{Code: "room-scarce", Severity: health.Warning, Advice: "add chunk servers, or delete volumes or snapshots"}
	total, free := l.activeSpace(v)
	switch a := l.allocatable(v); {
	case a != nil && total > 0 && a.Available == 0 && l.hasPlaces(v): // else it is not room that is lacking
		c.Severity, c.What = health.Blocked, "the cluster is out of space. Writes that need new chunks wait and eventually fail"
	case a.GetCapacity() > 0 && a.GetAvailable() <= a.GetCapacity()/lowSpaceShare:
		c.What = "the cluster is low on space: at most 10% of the allocatable space is left"
	case total > 0 && free <= total/lowSpaceShare:
		c.What = "the cluster is low on space: at most 10% of the disk space is free"
	default:
		return
	}
	add(c)
}

func (l *Leader) awaitedBlocks(_ *fsm.View, add func(health.Condition)) {
	if n := l.scrub.Awaiting(); n > 0 {
		add(health.Condition{Code: "blocks-bad", Severity: health.Degraded,
			What:   fmt.Sprintf("corrupt blocks in %s cannot be repaired while chunk servers that may have valid replicas are down", english.Count(n, "chunk")),
			Advice: "start the chunk servers, or remove permanently lost servers with rm-cs -f"})
	}
}

func numbers(ids []uint32) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(ids), " ", ", "), "[]")
}

func number(id uint32) string { return strconv.FormatUint(uint64(id), 10) }

package leader

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"pstorage/meta/events"
	"pstorage/meta/fsm"
	"pstorage/meta/health"
	"pstorage/meta/metapb"
	"pstorage/meta/sessions"
)

// healthInterval is how often the leader checks the cluster's health without being asked: so it
// knows since when a condition holds, and events say so.
const healthInterval = time.Second

// sources lists the checks that make up the cluster's health.
func (l *Leader) sources() []health.Source {
	return []health.Source{l.unreachableServers, l.recoveredMetadata, l.stoppedRecovery, l.chunkServers, l.copies,
		l.metadataServers, l.volumes, l.licenseConditions, l.scarceRoom, l.fullServers, l.awaitedBlocks, l.outsideNetworks, l.disks.Conditions}
}

// volumeHealth caches the conditions of each volume: every lookup of a file asks for them.
type volumeHealth struct {
	mu    sync.Mutex
	of    map[string]health.List
	until time.Time
}

// conditions returns the conditions that hold for a volume.
func (l *Leader) conditions(v *fsm.View, path string) []*metapb.Condition {
	c := &l.volumeHealth
	c.mu.Lock()
	defer c.mu.Unlock()
	if start := time.Now(); !start.Before(c.until) {
		c.of = l.health.Look(v).Of(health.Volume)
		c.until = time.Now().Add(max(surveyInterval, time.Since(start)*surveyShare))
	}
	return c.of[strings.TrimPrefix(path, "/")].Together()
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
				What: "not heard of yet since the leading metadata server has changed; how their data are is known in a few seconds"})
		}
	}
}

func (l *Leader) recoveredMetadata(v *fsm.View, add func(health.Condition)) {
	if !l.Verifying() {
		return
	}
	c := health.Condition{Code: "metadata-recovered", Severity: health.Failure,
		What: "the metadata were recovered (mds-recover): no volume opens before the chunk servers have said what is lacking, which they are doing"}
	for _, id := range l.silent(v) {
		c.Kind, c.Object = health.ChunkServer, number(id)
		c.What = "not heard of since the metadata were recovered (mds-recover): no volume opens before they have said what is lacking"
		c.Advice = "start them; drop those that are lost for good with rm-cs -f"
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
			What:   "chunk servers are offline, and the license does not include automatic recovery: what they had is not copied to others",
			Advice: "start them; where they are lost for good, drop them with rm-cs -f"})
	default:
		add(health.Condition{Code: "recovery-stopped", Severity: health.Failure,
			What:   "more chunk servers or hosts are offline than mds.wd.max_offline_cs and mds.wd.max_offline_cs_hosts allow: what they had is not copied to others",
			Advice: "start them; where they are lost for good, drop them with rm-cs -f, or raise the parameters"})
	}
}

// chunkServers reports chunk servers that are missing or failing.
func (l *Leader) chunkServers(v *fsm.View, add func(health.Condition)) {
	for _, s := range l.servers(v) {
		c := health.Condition{Severity: health.Degraded, Kind: health.ChunkServer, Object: number(s.Id)}
		switch {
		case s.State == metapb.Server_DROPPED, l.sessions.MayComeBack(s.Id):
			continue
		case s.State != metapb.Server_ACTIVE && v.Server(s.Id).Incarnation == 0:
			c.Code, c.What, c.Advice = "chunk-server-unused", "made, and never started", "start them (csd), or remove them with rm-cs"
			c.Planned = true
		case s.Replay != nil:
			c.Planned = true
			c.Code, c.What, c.Since = "chunk-server-replaying",
				"started, and not serving before the write journal is replayed (stat shows how far that is)", l.sessions.DownSince(s.Id)
		case s.State == metapb.Server_INACTIVE:
			c.Code, c.What, c.Since = "chunk-server-down",
				"not heard of; what they have is copied to others when they have been away for mds.wd.offline_tout", l.sessions.DownSince(s.Id)
			c.Advice = "start them, or look at their hosts' network, in both directions"
		case s.State == metapb.Server_OFFLINE:
			c.Code, c.What, c.Since = "chunk-server-offline",
				"not heard of for longer than mds.wd.offline_tout; what they had is copied to others", l.sessions.DownSince(s.Id)
			c.Advice = "start them, or drop those that are lost for good with rm-cs -f"
		case l.unanswering(s.Id, &c):
		case s.Failing:
			c.Code, c.What = "chunk-server-failing", "their disk or write journal fails: their data are copied to others, and they get nothing new"
			c.Advice = "their log says what has failed: replace it, then start them again"
		default:
			continue
		}
		add(c)
	}
	for client, servers := range l.sessions.Unreachable() {
		if client == sessions.Here { // then all are slow: that is no host's fault
			continue
		}
		add(health.Condition{Code: "client-unreachable", Severity: health.Degraded, Kind: health.Host, Object: client,
			What:   "volumes are used there, and get no answer from chunk servers on several hosts which others hear of: " + numbers(servers),
			Advice: "look at this host's network: the largest packets that pass (MTU), lost packets"})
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
	c.Advice = "look at their hosts' network: the largest packets that pass (MTU), lost packets; " +
		"and at their disks. A chunk server that is started again is tried at once"
	if l.sessions.Held(server) {
		c.What = fmt.Sprintf("heard of, but %s got no answer: no data are put there before %s", h.Client, h.Until.Format(time.TimeOnly))
		return true
	}
	c.Severity, c.What = health.Warning, fmt.Sprintf("taken back after %s got no answer: the next time they get no data for longer", h.Client)
	return true
}

func (l *Leader) metadataServers(_ *fsm.View, add func(health.Condition)) {
	for _, m := range l.consensus.Metadata() {
		if m.State == metapb.Mds_UNAVAIL {
			add(health.Condition{Code: "metadata-server-down", Severity: health.Degraded, Kind: health.MetadataServer, Object: strconv.FormatUint(m.Id, 10),
				What: "not heard of: fewer others may fail before everything stops", Advice: "start them, or replace those that are lost for good (make-mds, then rm-mds)"})
		}
	}
}

func (l *Leader) scarceRoom(v *fsm.View, add func(health.Condition)) {
	c := health.Condition{Code: "room-scarce", Severity: health.Warning, Advice: "add chunk servers, or remove volumes or snapshots"}
	total, free := l.activeSpace(v)
	switch a := l.allocatable(v); {
	case a != nil && total > 0 && a.Available == 0 && l.hasPlaces(v): // else it is not room that is lacking
		c.Severity, c.What = health.Blocked, "room is scarce: none is left for new data with all copies; writes to new parts wait, and fail after a while"
	case a.GetCapacity() > 0 && a.GetAvailable() <= a.GetCapacity()/lowSpaceShare:
		c.What = "room is scarce: no more than a tenth of it is left for new data with all copies"
	case total > 0 && free <= total/lowSpaceShare:
		c.What = "room is scarce: no more than a tenth of the disks is free"
	default:
		return
	}
	add(c)
}

func (l *Leader) awaitedBlocks(_ *fsm.View, add func(health.Condition)) {
	if n := l.scrub.Awaiting(); n > 0 {
		add(health.Condition{Code: "blocks-bad", Severity: health.Degraded,
			What:   fmt.Sprintf("%d chunks have bad blocks of which good copies may be on chunk servers that are away", n),
			Advice: "start these; drop those that are lost for good with rm-cs -f"})
	}
}

func numbers(ids []uint32) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(ids), " ", ", "), "[]")
}

func number(id uint32) string { return strconv.FormatUint(uint64(id), 10) }

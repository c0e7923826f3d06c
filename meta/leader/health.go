package leader

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/status"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/monitoring/health"
)

// healthInterval is how often the leader checks the cluster's health without being asked: so it
// knows since when a condition holds, and events say so.
const healthInterval = time.Second

// sources lists the checks that make up the cluster's health.
func (l *Leader) sources() []health.Source {
	return []health.Source{l.checks.UnreachableServers, l.recoveredMetadata, l.stoppedRecovery, l.checks.DiskFaults,
		l.checks.ChunkServers, l.copies, l.checks.MetadataServers, l.volumes, l.licenseConditions, l.scarceRoom,
		l.history.Conditions, l.rebuildSpace.conditions, l.fullServers, l.awaitedBlocks, l.outsideNetworks, l.disks.Conditions}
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
	var seen status.Trends
	_ = l.View(seen.Recall) // if that fails, this leader is ending
	_ = l.View(l.rebuildSpace.recall)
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
			l.measureRebuildSpace(v)
			now, servers = l.health.Look(v), status.CountStates(all)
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

func (l *Leader) scarceRoom(v *fsm.View, add func(health.Condition)) {
	c := health.Condition{Code: "room-scarce", Severity: health.Warning, Advice: "add chunk servers, or delete volumes or snapshots"}
	total, free := l.activeSpace(v)
	switch a := l.allocatable(v); {
	case a != nil && total > 0 && a.Available == 0 && l.hasPlaces(v): // else it is not room that is lacking
		c.Severity, c.What = health.Blocked, "the cluster is out of space. Writes that need new chunks wait, or fail if their client can pause"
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

func number(id uint32) string { return strconv.FormatUint(uint64(id), 10) }

// followTrends looks at the cluster once.
func (l *Leader) followTrends(t *status.Trends, v *fsm.View, servers []*metapb.Server) {
	t.Fill(servers, l.Report)
	_, _, n := v.Totals()
	n, _ = l.faring(v, n)
	t.Replication(l.recovery.Progress(), n.Degraded, l.Report)
}

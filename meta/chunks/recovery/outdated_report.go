package recovery

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

const (
	// A report is reused for reportShare times as long as its search took, unless a server comes or
	// goes.
	reportShare = 20
	// maxOutdatedReported bounds the volumes in a report.
	maxOutdatedReported = 10_000
)

// outdatedReport caches the conditions, because a search may visit all degraded chunks.
type outdatedReport struct {
	up         []uint32
	until      time.Time
	conditions []health.Condition
}

// Conditions reports the offline chunks that have an outdated replica. It is a health.Source.
func (e *Engine) Conditions(v *fsm.View, add func(health.Condition)) {
	var up []uint32
	for _, s := range e.sessions.Up() {
		up = append(up, s.ID)
	}
	slices.Sort(up)
	e.revivals.mu.Lock()
	report := e.revivals.report
	e.revivals.mu.Unlock()
	if began := time.Now(); !began.Before(report.until) || !slices.Equal(up, report.up) {
		s := e.newOutdatedSearch(v)
		s.findOffline()
		s.updateInspections()
		report = outdatedReport{up: up}
		for _, o := range s.result()[:min(len(s.volumes), maxOutdatedReported)] {
			report.conditions = append(report.conditions, e.describeOutdated(o))
		}
		report.until = time.Now().Add(reportShare * time.Since(began))
		e.revivals.mu.Lock()
		e.revivals.report = report
		e.revivals.mu.Unlock()
	}
	for _, c := range report.conditions {
		add(c)
	}
}

// describeOutdated dates the condition from the first failure, so that it precedes chunks-offline
// and its advice to give the chunks up.
func (e *Engine) describeOutdated(o *outdatedVolume) health.Condition {
	c := health.Condition{Code: catalog.ChunksOutdated, Kind: health.Volume, Object: strings.TrimPrefix(o.Path, "/"),
		What: "{has|have} offline chunks with outdated replicas on " + nameServers(o.Servers)}
	switch n := len(o.Complete); {
	case o.uninspected:
		c.What += ". These replicas are being checked for complete snapshots"
	case o.Current:
		c.What += ". These replicas have missed no write"
	case n > 0:
		c.What += ". These replicas have all data of " + english.Names("snapshot", o.Complete, n)
	}
	for _, id := range o.Members {
		if since := e.sessions.DownSince(id); c.Since.IsZero() || since.Before(c.Since) {
			c.Since = since
		}
	}
	down := slices.DeleteFunc(slices.Clone(o.Servers), e.isUp)
	switch {
	case len(down) > 0:
		c.Advice = "start " + nameServers(union(o.Members, down...)) + ". The chunks are given up only when these are all dropped"
	case len(o.Members) == 0:
		c.Advice = "wait for the replicas to be salvaged. If that takes long, upgrade " + nameServers(o.Servers) + " and check the disk"
	case o.Current:
		c.Advice = "start " + nameServers(o.Members) + `, or drop permanently lost servers with "pstorage rm-cs -f ID" to continue from these replicas`
	default:
		c.Advice = "start " + nameServers(o.Members) + `. If that is impossible, "pstorage recover-outdated VOLUME" continues with the older data. ` +
			"Dropping the lost servers instead makes only the complete snapshots readable, and keeps the older data for that command"
	}
	return c
}

func nameServers(ids []uint32) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = strconv.FormatUint(uint64(id), 10)
	}
	return english.Names("chunk server", names, len(ids))
}

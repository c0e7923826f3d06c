package status

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

var (
	filesDesc  = prometheus.NewDesc("pstorage_mds_files", "Files in the cluster.", nil, nil)
	bytesDesc  = prometheus.NewDesc("pstorage_mds_files_bytes", "Total size of all files.", nil, nil)
	chunkDesc  = prometheus.NewDesc("pstorage_mds_chunks", "Chunks by health; degraded includes unwritable and lost.", []string{"health"}, nil)
	stateDesc  = prometheus.NewDesc("pstorage_mds_chunk_servers", "Chunk servers by state.", []string{"state"}, nil)
	healthDesc = prometheus.NewDesc("pstorage_mds_health", "1 for the current health of the cluster, 0 for the other "+
		"values.", []string{"health"}, nil)
	conditionDesc = prometheus.NewDesc("pstorage_mds_conditions",
		"Number of objects affected by a health condition.", []string{"condition", "severity"}, nil)
	sinceDesc = prometheus.NewDesc("pstorage_mds_condition_since_seconds",
		"Unix time at which a health condition began.", []string{"condition", "severity"}, nil)
	spaceDesc = prometheus.NewDesc("pstorage_mds_space_bytes", "Disk space of the chunk servers that are up.", []string{"kind"}, nil)
)

// Describe describes the metrics that Gauges collects.
func Describe(ch chan<- *prometheus.Desc) {
	for _, d := range append([]*prometheus.Desc{filesDesc, bytesDesc, chunkDesc, stateDesc, spaceDesc, healthDesc, conditionDesc, sinceDesc}, statusDescs...) {
		ch <- d
	}
}

// Totals summarizes the cluster at one moment.
type Totals struct {
	Files, Bytes uint64
	Chunks       fsm.Counts
	Lost         uint64 // chunks that no server can serve
	Servers      []*metapb.Server
	Allocatable  *metapb.FileSpace // may be nil
}

// Fail reports that the totals could not be read.
func (ch Gauges) Fail(err error) { ch <- prometheus.NewInvalidMetric(filesDesc, err) }

// Totals collects the counts of files, chunks, servers and space.
func (ch Gauges) Totals(t Totals) {
	gauge := func(d *prometheus.Desc, v uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	n := t.Chunks
	gauge(filesDesc, t.Files)
	gauge(bytesDesc, t.Bytes)
	for health, c := range map[string]uint64{"healthy": n.Chunks - n.Degraded, "degraded": n.Degraded, "unwritable": n.Unwritable,
		"syncing": n.Syncing, "lost": t.Lost} {
		gauge(chunkDesc, c, health)
	}
	states, space := map[string]uint64{"active": 0, "failing": 0, "inactive": 0, "offline": 0, "dropped": 0, "releasing": 0}, map[string]uint64{"used": 0}
	for _, s := range t.Servers {
		states[stateName(s)]++
		space["used"] += s.SpaceUsed
	}
	space["total"], space["free"] = metapb.SpaceOf(t.Servers)
	if a := t.Allocatable; a != nil {
		space["allocatable"], space["allocatable_total"] = a.Available, a.Capacity
	}
	for state, c := range states {
		gauge(stateDesc, c, state)
	}
	for kind, c := range space {
		gauge(spaceDesc, c, kind)
	}
}

// Health counts the cluster's health conditions by name: several conditions of one name
// count together.
func (ch Gauges) Health(now health.List) {
	type labels struct{ code, severity string }
	counts, since := map[labels]int{}, map[labels]time.Time{}
	for _, c := range now {
		k := labels{c.Code.String(), health.Word(c.Severity)}
		if counts[k]++; counts[k] == 1 || c.Since.Before(since[k]) {
			since[k] = c.Since
		}
	}
	for k, n := range counts {
		ch <- prometheus.MustNewConstMetric(conditionDesc, prometheus.GaugeValue, float64(n), k.code, k.severity)
		ch <- prometheus.MustNewConstMetric(sinceDesc, prometheus.GaugeValue, float64(since[k].Unix()), k.code, k.severity)
	}
	for s := health.Healthy; s <= health.Unknown; s++ {
		ch.flag(healthDesc, s == now.Worst(), health.Word(s))
	}
}

// stateName is the word for a server's state.
func stateName(s *metapb.Server) string {
	switch {
	case s.State == metapb.Server_ACTIVE && s.Releasing:
		return "releasing"
	case s.State == metapb.Server_ACTIVE && s.Failing:
		return "failing"
	}
	return strings.ToLower(s.State.String())
}

package ha

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/meta/fsm"
	"pstorage/meta/hapb"
)

var (
	decisionsDesc = prometheus.NewDesc("pstorage_mds_ha_decisions_total", "Placement decisions of this leader about HA "+
		"resources, by reason.", []string{"reason"}, nil)
	nodesDesc     = prometheus.NewDesc("pstorage_mds_ha_nodes", "HA nodes by state.", []string{"state"}, nil)
	resourcesDesc = prometheus.NewDesc("pstorage_mds_ha_resources", "HA resources by state.", []string{"state"}, nil)
)

// reasons names the kinds of events.
var reasons = map[uint32]string{fsm.Lost: "node-silent", fsm.Planned: "planned", fsm.Placed: "placed",
	fsm.Broke: "broken", fsm.Mended: "cleanup", fsm.Unfit: "failed"}

// tally counts decisions by kind. Service.mu guards it.
type tally map[uint32]uint64

func newTally() tally { return tally{} }

func (t tally) count(kind uint32) { t[kind]++ }

// Describe describes the metrics.
func (s *Service) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{decisionsDesc, nodesDesc, resourcesDesc} {
		ch <- d
	}
}

// Collect collects the metrics.
func (s *Service) Collect(ch chan<- prometheus.Metric) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for kind, reason := range reasons {
		ch <- prometheus.MustNewConstMetric(decisionsDesc, prometheus.CounterValue, float64(s.tally[kind]), reason)
	}
	nodes, resources := map[string]int{}, map[string]int{}
	for _, state := range hapb.Node_Status_name {
		nodes[state] = 0
	}
	for _, state := range hapb.Resource_Status_name {
		resources[state] = 0
	}
	for id := range s.nodes {
		nodes[s.describe(id).Status.String()]++
	}
	for _, r := range s.resources {
		status, _ := s.statusOf(r)
		resources[status.String()]++
	}
	for state, n := range nodes {
		ch <- prometheus.MustNewConstMetric(nodesDesc, prometheus.GaugeValue, float64(n), strings.ToLower(state))
	}
	for state, n := range resources {
		ch <- prometheus.MustNewConstMetric(resourcesDesc, prometheus.GaugeValue, float64(n), strings.ToLower(state))
	}
}

package scrub

import "github.com/prometheus/client_golang/prometheus"

type metrics struct{ found, replicasRepaired, repaired, lost prometheus.Counter }

func counter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: "pstorage_mds_scrub_" + name, Help: help})
}

func newMetrics() metrics {
	return metrics{
		found:            counter("found_total", "Chunks in which a corrupt replica was found."),
		replicasRepaired: counter("mended_total", "Corrupt replicas repaired block by block."),
		repaired:         counter("repaired_total", "Chunks with corrupt replicas that were fully repaired."),
		lost:             counter("lost_blocks_total", "Blocks lost because no valid replica was left."),
	}
}

func (m *metrics) all() []prometheus.Counter {
	return []prometheus.Counter{m.found, m.replicasRepaired, m.repaired, m.lost}
}

// Describe describes the metrics.
func (e *Engine) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(e, ch) }

// Collect collects the metrics.
func (e *Engine) Collect(ch chan<- prometheus.Metric) {
	for _, c := range e.metrics.all() {
		c.Collect(ch)
	}
}

var _ prometheus.Collector = (*Engine)(nil)

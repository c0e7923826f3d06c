package snapshots

import "github.com/prometheus/client_golang/prometheus"

type metrics struct{ taken, failed prometheus.Counter }

func newMetrics() metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "pstorage_mds_snapshots_" + name, Help: help})
	}
	return metrics{
		taken:  counter("taken_total", "Snapshots taken."),
		failed: counter("failed_total", "Snapshot requests that were aborted or refused after clients had been asked to pause writes."),
	}
}

// Describe describes the metrics.
func (e *Engine) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(e, ch) }

// Collect collects the metrics.
func (e *Engine) Collect(ch chan<- prometheus.Metric) {
	e.metrics.taken.Collect(ch)
	e.metrics.failed.Collect(ch)
}

var _ prometheus.Collector = (*Engine)(nil)

package recovery

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	unverifiedDropped, cleared, lost, rebuilt, failed, moved, removed, spared, takenOver, takeOversFailed prometheus.Counter
	searched                                                                                              prometheus.Counter
	activeDesc                                                                                            *prometheus.Desc
}

func counter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: "pstorage_mds_recovery_" + name, Help: help})
}

func newMetrics() metrics {
	return metrics{
		unverifiedDropped: counter("suspects_dropped_total", "Unverified replicas dropped in favor of verified ones."),
		cleared:           counter("absolved_total", "Unverified replicas promoted to be the source."),
		lost:              counter("losses_total", "Chunks that may have lost unflushed writes."),
		rebuilt:           counter("rebuilt_total", "Replicas rebuilt."),
		failed:            counter("failed_total", "Failed chunk rebuilds."),
		moved:             counter("moved_bytes_total", "Bytes transferred by rebuilds."),
		removed:           counter("removed_total", "Orphaned replicas removed."),
		spared:            counter("spared_total", "Surplus replicas removed."),
		takenOver:         counter("taken_over_total", "Files taken over after an unclean client shutdown."),
		takeOversFailed:   counter("takeovers_failed_total", "File takeovers that failed or yielded to a client."),
		searched:          counter("searched_chunks_total", "Chunks read in searches for moves."),
		activeDesc:        prometheus.NewDesc("pstorage_mds_recovery_active", "Chunks being rebuilt now.", nil, nil),
	}
}

func (m *metrics) counters() []prometheus.Counter {
	return []prometheus.Counter{m.unverifiedDropped, m.cleared, m.lost, m.rebuilt, m.failed, m.moved, m.removed, m.spared, m.takenOver, m.takeOversFailed,
		m.searched}
}

// Describe describes the metrics.
func (e *Engine) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(e, ch) }

// Collect collects the metrics.
func (e *Engine) Collect(ch chan<- prometheus.Metric) {
	for _, c := range e.metrics.counters() {
		c.Collect(ch)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	ch <- prometheus.MustNewConstMetric(e.metrics.activeDesc, prometheus.GaugeValue, float64(len(e.active)))
}

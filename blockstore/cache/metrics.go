package cache

import "github.com/prometheus/client_golang/prometheus"

var (
	descUp    = prometheus.NewDesc("pstorage_read_cache_up", "1 if the read cache works, 0 if it could not be opened or has failed.", nil, nil)
	descSize  = prometheus.NewDesc("pstorage_read_cache_size_bytes", "Size of the read cache.", nil, nil)
	descUsed  = prometheus.NewDesc("pstorage_read_cache_used_bytes", "Space of the read cache that volumes have.", nil, nil)
	descReads = prometheus.NewDesc("pstorage_read_cache_reads_total",
		"Reads that the cache served (hit), and that went to the cluster (miss).", []string{"result"}, nil)
	descBytes      = prometheus.NewDesc("pstorage_read_cache_read_bytes_total", "Bytes of these reads.", []string{"result"}, nil)
	descSequential = prometheus.NewDesc("pstorage_read_cache_sequential_bytes_total", "Bytes of misses that were passed by as sequential.", nil, nil)
	descWritten    = prometheus.NewDesc("pstorage_read_cache_written_bytes_total", "Bytes written to the SSD.", nil, nil)
	descErrors     = prometheus.NewDesc("pstorage_read_cache_errors_total",
		"Reads of the SSD that failed a checksum, or were not answered in time.", []string{"kind"}, nil)
)

// Collector is a prometheus.Collector of the figures that the function returns.
type Collector func() Stats

// Describe implements prometheus.Collector.
func (c Collector) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, out) }

// Collect implements prometheus.Collector.
func (c Collector) Collect(out chan<- prometheus.Metric) {
	s, up := c(), int64(0)
	if s.Working {
		up = 1
	}
	for desc, n := range map[*prometheus.Desc]int64{descUp: up, descSize: s.MainSize + s.BootSize, descUsed: s.Used} {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(n))
	}
	count := func(desc *prometheus.Desc, n int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(n), labels...)
	}
	count(descReads, s.Hits, "hit")
	count(descReads, s.Misses, "miss")
	count(descBytes, s.HitBytes, "hit")
	count(descBytes, s.MissBytes, "miss")
	count(descSequential, s.SequentialBytes)
	count(descWritten, s.WrittenBytes)
	count(descErrors, s.Corrupt, "checksum")
	count(descErrors, s.Stalls, "stall")
}

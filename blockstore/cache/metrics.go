package cache

import "github.com/prometheus/client_golang/prometheus"

var (
	descUp    = prometheus.NewDesc("pstorage_read_cache_up", "1 if the read cache is working, 0 if it could not be opened or has failed.", nil, nil)
	descSize  = prometheus.NewDesc("pstorage_read_cache_size_bytes", "Size of the read cache in bytes.", nil, nil)
	descUsed  = prometheus.NewDesc("pstorage_read_cache_used_bytes", "Bytes of the read cache in use by volumes.", nil, nil)
	descReads = prometheus.NewDesc("pstorage_read_cache_reads_total",
		"Reads served from the cache (hit) or from the cluster (miss).", []string{"result"}, nil)
	descBytes = prometheus.NewDesc("pstorage_read_cache_read_bytes_total", "Bytes read from the cache (hit) or from the "+
		"cluster (miss).", []string{"result"}, nil)
	descSequential = prometheus.NewDesc("pstorage_read_cache_sequential_bytes_total", "Bytes of sequential reads that bypassed the cache.", nil, nil)
	descWritten    = prometheus.NewDesc("pstorage_read_cache_written_bytes_total", "Bytes written to the SSD.", nil, nil)
	descErrors     = prometheus.NewDesc("pstorage_read_cache_errors_total",
		"SSD reads that failed a checksum or timed out.", []string{"kind"}, nil)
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

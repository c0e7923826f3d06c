package blockstore

import (
	"errors"
	"math/bits"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/blockstore/block"
)

// latencyBuckets is the number of buckets. Their limits are powers of two of a microsecond: 1, 2,
// 4, ..., and no limit for the last.
const latencyBuckets = 26

// metrics are a volume's counters. A request costs a few atomic additions.
type metrics struct {
	reads, writes, zeroes                     counters
	flushes, errors                           atomic.Int64
	dropped, reconciled, replicaErrors, waits atomic.Int64
	losses, ahead, snapshots                  atomic.Int64
	pauses                                    counters     // of writes, for snapshots
	flushTime                                 atomic.Int64 // that flushes took together, in nanoseconds
	longest                                   atomic.Int64 // of requests and flushes since the last report
}

type counters struct {
	bytes, nanoseconds atomic.Int64
	buckets            [latencyBuckets]atomic.Int64
}

func (m *metrics) of(op block.Op) *counters {
	switch op {
	case block.Read, opTable:
		return &m.reads
	case block.Write, block.CompareAndWrite:
		return &m.writes
	}
	return &m.zeroes
}

func (m *metrics) done(r *block.Request, ns int64) {
	c := m.of(r.Op)
	c.bytes.Add(r.Length)
	c.observe(ns)
	m.took(ns)
}

func (c *counters) observe(ns int64) {
	c.nanoseconds.Add(ns)
	c.buckets[min(bits.Len64(uint64(max(ns-1, 0))/1000), latencyBuckets-1)].Add(1)
}

// failed counts an error, unless the submitter will hide it from its user.
func (m *metrics) failed(r *block.Request) {
	if r.Flags&block.RetriesNoSpace == 0 || !errors.Is(r.Err, block.ErrNoSpace) {
		m.errors.Add(1)
	}
}

// histogram returns the counters in Prometheus's form.
func (c *counters) histogram() (count uint64, seconds float64, buckets map[float64]uint64) {
	buckets = make(map[float64]uint64, latencyBuckets)
	for i := range c.buckets {
		count += uint64(c.buckets[i].Load())
		if i < latencyBuckets-1 {
			buckets[(time.Microsecond << i).Seconds()] = count
		}
	}
	return count, float64(c.nanoseconds.Load()) / 1e9, buckets
}

// collector implements prometheus.Collector for a Client.
type collector Client

var (
	descLatency = prometheus.NewDesc("pstorage_volume_request_seconds", "Latency of volume requests in seconds.", []string{"volume", "op"}, nil)
	descBytes   = prometheus.NewDesc("pstorage_volume_bytes_total", "Bytes read, written, and zeroed.", []string{"volume", "op"}, nil)
	descFlushes = prometheus.NewDesc("pstorage_volume_flushes_total", "Flushes completed.", []string{"volume"}, nil)
	descAhead   = prometheus.NewDesc("pstorage_volume_writes_ahead_total",
		"Writes made durable immediately in anticipation of a flush.", []string{"volume"}, nil)
	descErrors  = prometheus.NewDesc("pstorage_volume_errors_total", "Requests that failed.", []string{"volume"}, nil)
	descDropped = prometheus.NewDesc("pstorage_volume_replicas_dropped_total", "Chunk replicas dropped by this client.", []string{"volume"}, nil)
	descFailed  = prometheus.NewDesc("pstorage_volume_replica_errors_total", "Errors returned by individual replicas.", []string{"volume"}, nil)
	descRetries = prometheus.NewDesc("pstorage_volume_waits_total", "Number of times that a request waited for a chunk to be "+
		"repaired.", []string{"volume"}, nil)
	descLosses = prometheus.NewDesc("pstorage_volume_losses_total",
		"Chunks that lost unflushed writes.", []string{"volume"}, nil)
	descPauses = prometheus.NewDesc("pstorage_volume_snapshot_pause_seconds",
		"Duration of write pauses for snapshots, in seconds.", []string{"volume"}, nil)
	descLayers = prometheus.NewDesc("pstorage_volume_snapshots_total", "Snapshots taken while the volume was open in "+
		"this process.", []string{"volume"}, nil)
	descWaitingForSpace = prometheus.NewDesc("pstorage_volume_requests_waiting_for_room",
		"Requests currently waiting for free space in the cluster.", []string{"volume"}, nil)
	descThrottled = prometheus.NewDesc("pstorage_volume_throttled_requests_total",
		"Requests delayed by the volume's IOPS or bandwidth limit.", []string{"volume"}, nil)
	descThrottledTime = prometheus.NewDesc("pstorage_volume_throttled_seconds_total",
		"Total time that requests were delayed by the volume's limits, in seconds.", []string{"volume"}, nil)
	descInRepair = prometheus.NewDesc("pstorage_volume_chunks_in_trouble", "Chunks currently waiting for a repair.", []string{"volume"}, nil)
)

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descLatency, descBytes, descFlushes, descAhead, descErrors, descDropped, descFailed, descRetries, descLosses, descPauses,
		descLayers, descInRepair, descWaitingForSpace, descThrottled, descThrottledTime} {
		out <- d
	}
}

// manyVolumes is how many volumes may be open before empty histograms are left out, of 28 lines
// each.
const manyVolumes = 32

// Collect implements prometheus.Collector. Open volumes share a name if one was deleted or renamed
// and the name was reused. They are summed, because a duplicate series fails the whole scrape.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	open, byName := (*Client)(c).open(), map[string][]*Volume{}
	for _, v := range open {
		name := strings.TrimPrefix(v.path, "/")
		byName[name] = append(byName[name], v)
	}
	for name, volumes := range byName {
		collectVolumes(out, name, volumes, len(open) <= manyVolumes)
	}
}

// add adds other to c.
func (c *counters) add(other *counters) {
	c.bytes.Add(other.bytes.Load())
	c.nanoseconds.Add(other.nanoseconds.Load())
	for i := range c.buckets {
		c.buckets[i].Add(other.buckets[i].Load())
	}
}

// collectVolumes collects the sums of the volumes of one name.
func collectVolumes(out chan<- prometheus.Metric, name string, volumes []*Volume, withEmpty bool) {
	var total metrics
	var inRepair, waiting float64
	var throttled time.Duration
	counts := map[*prometheus.Desc]int64{}
	for _, v := range volumes {
		m := &v.metrics
		total.reads.add(&m.reads)
		total.writes.add(&m.writes)
		total.zeroes.add(&m.zeroes)
		total.pauses.add(&m.pauses)
		inRepair += float64(v.inRepair.len())
		waiting += float64(v.spaceWaits.count())
		throttled += time.Duration(v.throttle.nanoseconds.Load())
		for d, n := range map[*prometheus.Desc]int64{descThrottled: v.throttle.delayed.Load(), descFlushes: m.flushes.Load(), descAhead: m.ahead.Load(),
			descErrors: m.errors.Load(), descDropped: m.dropped.Load(),
			descFailed: m.replicaErrors.Load(), descRetries: m.waits.Load(), descLosses: m.losses.Load(), descLayers: m.snapshots.Load()} {
			counts[d] += n
		}
	}
	for op, n := range map[string]*counters{"read": &total.reads, "write": &total.writes, "zero": &total.zeroes} {
		if count, sum, buckets := n.histogram(); count > 0 || withEmpty {
			out <- prometheus.MustNewConstHistogram(descLatency, count, sum, buckets, name, op)
		}
		out <- prometheus.MustNewConstMetric(descBytes, prometheus.CounterValue, float64(n.bytes.Load()), name, op)
	}
	if count, sum, buckets := total.pauses.histogram(); count > 0 || withEmpty {
		out <- prometheus.MustNewConstHistogram(descPauses, count, sum, buckets, name)
	}
	out <- prometheus.MustNewConstMetric(descInRepair, prometheus.GaugeValue, inRepair, name)
	out <- prometheus.MustNewConstMetric(descWaitingForSpace, prometheus.GaugeValue, waiting, name)
	out <- prometheus.MustNewConstMetric(descThrottledTime, prometheus.CounterValue, throttled.Seconds(), name)
	for d, n := range counts {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), name)
	}
}

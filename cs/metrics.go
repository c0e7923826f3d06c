package cs

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/cs/store"
	"pstorage/cs/wire"
)

// collector exports the server's counters. The data path only counts; everything else is done when
// a scraper collects.
type collector struct {
	s                                   *Server
	ops, bytes, errors, latency         *prometheus.Desc
	conns, refused, broken              *prometheus.Desc
	relieved                            *prometheus.Desc
	replicas, space, attached           *prometheus.Desc
	attachments, pulled, pullsEnded     *prometheus.Desc
	merged, mergedBytes                 *prometheus.Desc
	unaligned, rewritten                *prometheus.Desc
	scrub                               scrubDescs
	journal, journalEvents              *prometheus.Desc
	unsyncedBytes, unsyncedSeeks, paced *prometheus.Desc
}

type scrubDescs struct{ replicas, bytes, bad, repaired, disk *prometheus.Desc }

func newCollector(s *Server) *collector {
	labels := prometheus.Labels{"cs": strconv.FormatUint(uint64(s.id.Server), 10)}
	desc := func(name, help string, variable ...string) *prometheus.Desc {
		return prometheus.NewDesc("pstorage_cs_"+name, help, variable, labels)
	}
	return &collector{s: s,
		ops:         desc("operations_total", "Number of requests completed.", "op"),
		bytes:       desc("bytes_total", "Bytes covered by requests.", "op"),
		errors:      desc("errors_total", "Number of requests that failed.", "status"),
		latency:     desc("operation_seconds", "Request latency in seconds (sampled).", "op"),
		conns:       desc("connections", "Number of open data connections."),
		refused:     desc("connections_refused_total", "Data connections refused because of the connection limit or a stale session."),
		broken:      desc("connections_broken_total", "Data connections closed because of a protocol violation."),
		relieved:    desc("relieved_total", "Data connections handed to another goroutine because a sync blocked the current one."),
		replicas:    desc("replicas", "Number of replicas stored."),
		space:       desc("space_bytes", "Disk space in bytes.", "kind"),
		attached:    desc("attached", "1 if the chunk server is connected to the metadata servers, 0 otherwise."),
		attachments: desc("attachments_total", "Number of times the chunk server was admitted to the cluster."),
		pulled:      desc("pulled_bytes_total", "Bytes written by rebuilds."),
		pullsEnded:  desc("pulls_total", "Number of finished replica rebuilds, by result.", "result"),
		merged:      desc("folded_replicas_total", "Replicas whose layers were merged after a snapshot was deleted."),
		mergedBytes: desc("folded_bytes_total", "Bytes moved by layer merges."),
		unaligned:   desc("unaligned_writes_total", "Writes that are not aligned to 4 KiB blocks."),
		rewritten:   desc("read_modify_writes_total", "Unaligned writes that required a read-modify-write cycle."),
		scrub: scrubDescs{
			replicas: desc("verified_replicas_total", "Number of replicas scrubbed."),
			bytes:    desc("verified_bytes_total", "Bytes read by scrubbing."),
			bad:      desc("bad_blocks_total", "Corrupt or unreadable blocks found by scrubbing."),
			repaired: desc("mended_blocks_total", "Corrupt blocks repaired from other replicas."),
			disk:     desc("disk_errors_total", "Replicas that failed because of a disk read, write, or sync error."),
		},
		journal:       desc("journal_bytes", "Write journal space in bytes. Absent if there is no write journal.", "kind"),
		unsyncedBytes: desc("unsynced_bytes", "Written data that is not synced to the chunk files yet, and the amount that the disk syncs in 0.6 s.", "kind"),
		unsyncedSeeks: desc("unsynced_seeks", "Estimated seeks needed to sync that data, and the number that the disk performs in 0.6 s.", "kind"),
		paced:         desc("write_throttle_seconds_total", "Total time that writes have waited for the disk to catch up."),
		journalEvents: desc("journal_events_total", "Write journal events: appended records, syncs, checkpoints, and waits for free space.", "event"),
	}
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, out) }

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	counter := func(d *prometheus.Desc, v uint64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	st, n := c.s.data.Stats(), &c.s.count
	for i := 1; i < wire.NumOps; i++ {
		op := wire.Op(i).String()
		counter(c.ops, st.Ops[i].Load(), op)
		counter(c.bytes, st.Bytes[i].Load(), op)
		out <- c.histogram(&st.Latency[i], op)
	}
	for i := 1; i < wire.NumStatuses; i++ {
		counter(c.errors, st.Status[i].Load(), wire.Status(i).String())
	}
	total, free, used := c.s.engine.Space()
	gauge(c.space, float64(total), "total")
	gauge(c.space, float64(free), "free")
	gauge(c.space, float64(used), "used")
	gauge(c.conns, float64(st.Conns.Load()))
	gauge(c.replicas, float64(c.s.engine.ReplicaCount()))
	attached := 0.0
	if n.attached.Load() {
		attached = 1
	}
	gauge(c.attached, attached)
	counter(c.refused, st.Refused.Load())
	counter(c.broken, st.Broken.Load())
	counter(c.relieved, st.Relieved.Load())
	counter(c.attachments, n.attachments.Load())
	counter(c.pulled, n.pulled.Load())
	counter(c.pullsEnded, n.pullsDone.Load(), "ok")
	counter(c.pullsEnded, n.pullsFailed.Load(), "failed")
	counter(c.merged, n.merged.Load())
	counter(c.mergedBytes, c.s.merger.moved.Load())
	counter(c.scrub.replicas, n.scrubbed.replicas.Load())
	counter(c.scrub.bytes, n.scrubbed.bytes.Load())
	counter(c.scrub.bad, n.scrubbed.bad.Load())
	counter(c.scrub.repaired, n.scrubbed.repaired.Load())
	counter(c.scrub.disk, n.diskErrors.Load())
	unaligned, rewritten := c.s.unaligned()
	counter(c.unaligned, unaligned)
	counter(c.rewritten, rewritten)
	if e, ok := c.s.engine.(interface{ Writeback() store.WritebackStats }); ok {
		w := e.Writeback()
		gauge(c.unsyncedBytes, float64(w.Bytes), "pending")
		gauge(c.unsyncedBytes, float64(w.LimitBytes), "limit")
		gauge(c.unsyncedSeeks, float64(w.Seeks), "pending")
		gauge(c.unsyncedSeeks, float64(w.LimitSeeks), "limit")
		out <- prometheus.MustNewConstMetric(c.paced, prometheus.CounterValue, w.Waited.Seconds())
	}
	if j := c.s.journalStats(); j.Size > 0 {
		gauge(c.journal, float64(j.Size), "size")
		gauge(c.journal, float64(j.Used), "used")
		for event, n := range map[string]uint64{"record": j.Records, "sync": j.Syncs, "checkpoint": j.Checkpoints, "wait": j.Waits} {
			counter(c.journalEvents, n, event)
		}
	}
}

func (c *collector) histogram(h *wire.Histogram, op string) prometheus.Metric {
	buckets := make(map[float64]uint64, wire.LatencyBuckets-1)
	total := uint64(0)
	for i := range h.Counts {
		total += h.Counts[i].Load()
		if i < wire.LatencyBuckets-1 {
			buckets[wire.Bound(i).Seconds()] = total
		}
	}
	return prometheus.MustNewConstHistogram(c.latency, total, float64(h.Sum.Load())/1e9, buckets, op)
}

// register adds the server's metrics to the registry.
func (s *Server) register() error {
	if s.cfg.Registry == nil {
		return nil
	}
	c := newCollector(s)
	if err := s.cfg.Registry.Register(c); err != nil {
		return err
	}
	s.metrics = c
	return nil
}

// unregister removes them.
func (s *Server) unregister() {
	if s.metrics != nil {
		s.cfg.Registry.Unregister(s.metrics)
	}
}

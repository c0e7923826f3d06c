package iscsi

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"pstorage/target/scsi"
)

const classes = int(scsi.UnmapData) + 1

// latencyBuckets reach from 20 microseconds to 10 seconds.
var latencyBuckets = prometheus.ExponentialBuckets(20e-6, 2, 20)

// maxDetailed is how many volumes may be in use before their histograms are published in short
// form.
const maxDetailed = 32

// metrics of a server.
type metrics struct {
	sessions      prometheus.Gauge
	refused       prometheus.Counter
	loginFailures prometheus.Counter
	rejects       prometheus.Counter
	commands      *prometheus.CounterVec // by command
	errors        *prometheus.CounterVec // by volume and class
	bytes         *prometheus.CounterVec
	latency       *prometheus.HistogramVec

	mu     sync.Mutex
	meters map[string]*meter
	byName []prometheus.Counter // by the command's number
}

func newMetrics(r prometheus.Registerer) *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "pstorage", Subsystem: "iscsi", Name: name, Help: help})
	}
	vec := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "pstorage", Subsystem: "iscsi", Name: name, Help: help}, labels)
	}
	m := &metrics{
		sessions:      prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "pstorage", Subsystem: "iscsi", Name: "sessions", Help: "Number of logged-in sessions."}),
		refused:       counter("connections_refused_total", "Connections refused because of the connection limit."),
		loginFailures: counter("login_failures_total", "Number of failed logins."),
		rejects:       counter("rejects_total", "Requests answered with a Reject PDU."),
		commands:      vec("commands_total", "SCSI commands completed, by command.", "command"),
		errors:        vec("errors_total", "SCSI commands that completed with a status other than GOOD.", "volume", "class"),
		bytes:         vec("bytes_total", "Bytes transferred by SCSI commands.", "volume", "class"),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "pstorage", Subsystem: "iscsi", Name: "latency_seconds",
			Help: "Latency of SCSI commands in seconds.", Buckets: latencyBuckets}, []string{"volume", "class"}),
		meters: map[string]*meter{},
	}
	for i := range scsi.Commands() {
		m.byName = append(m.byName, m.commands.WithLabelValues(scsi.CommandName(i)))
	}
	if r != nil {
		r.MustRegister(m.sessions, m.refused, m.loginFailures, m.rejects, m.commands, m.errors, m.bytes, latencies{m})
	}
	return m
}

// latencies publishes the histograms. With more than maxDetailed, it omits the empty ones and every
// second bucket of the others.
type latencies struct{ m *metrics }

// Describe implements prometheus.Collector.
func (l latencies) Describe(out chan<- *prometheus.Desc) { l.m.latency.Describe(out) }

// Collect implements prometheus.Collector.
func (l latencies) Collect(out chan<- prometheus.Metric) {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	for _, x := range l.m.meters {
		for i, c := range x.class {
			histogram := c.latency.(prometheus.Metric)
			var full dto.Metric
			if len(l.m.meters) <= maxDetailed || histogram.Write(&full) != nil {
				out <- histogram
			} else if h := full.Histogram; h.GetSampleCount() > 0 {
				buckets := map[float64]uint64{}
				for k := 1; k < len(h.Bucket); k += 2 {
					buckets[h.Bucket[k].GetUpperBound()] = h.Bucket[k].GetCumulativeCount()
				}
				out <- prometheus.MustNewConstHistogram(histogram.Desc(), h.GetSampleCount(), h.GetSampleSum(), buckets, x.volume, scsi.Class(i).String())
			}
		}
	}
}

// meter has the metrics of one volume, looked up once.
type meter struct {
	m      *metrics
	volume string
	refs   int
	class  [classes]struct {
		errors, bytes prometheus.Counter
		latency       prometheus.Observer
	}
}

// meter returns the meter of a volume. Each call is paired with one of release; the last one
// removes the volume's series.
func (m *metrics) meter(volume string) *meter {
	m.mu.Lock()
	defer m.mu.Unlock()
	x := m.meters[volume]
	if x == nil {
		x = &meter{m: m, volume: volume}
		for i := range x.class {
			name := scsi.Class(i).String()
			x.class[i].errors = m.errors.WithLabelValues(volume, name)
			x.class[i].bytes = m.bytes.WithLabelValues(volume, name)
			x.class[i].latency = m.latency.WithLabelValues(volume, name)
		}
		m.meters[volume] = x
	}
	x.refs++
	return x
}

func (m *metrics) release(x *meter) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if x.refs--; x.refs > 0 {
		return
	}
	delete(m.meters, x.volume)
	match := prometheus.Labels{"volume": x.volume}
	m.errors.DeletePartialMatch(match)
	m.bytes.DeletePartialMatch(match)
	m.latency.DeletePartialMatch(match)
}

// finished counts a task.
func (x *meter) finished(t *task, now time.Time) {
	x.m.byName[t.Number()].Inc()
	c := &x.class[t.Class()]
	c.latency.Observe(now.Sub(t.began).Seconds())
	if t.Status != scsi.Good {
		c.errors.Inc()
		return
	}
	c.bytes.Add(float64(min(t.InLen, t.InMax) + t.OutLen))
}

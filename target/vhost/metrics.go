package vhost

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/blockstore/block"
)

// commands has the label of each operation, as on NBD. Requests without one count as "other".
var commands = [...]string{
	0: "other", block.Read: "read", block.Write: "write", block.Flush: "flush", block.WriteZeroes: "write_zeroes", block.Discard: "trim",
}

// metrics are those of a server.
type metrics struct {
	connections, waiting        *prometheus.GaugeVec
	latency                     *prometheus.HistogramVec
	bytes, errors, brokenQueues *prometheus.CounterVec
	refused                     prometheus.Counter
}

func newMetrics(registry prometheus.Registerer) *metrics {
	const prefix = "pstorage_vhost_"
	gauge := func(name, help string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: prefix + name, Help: help}, []string{"volume"})
	}
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: prefix + name, Help: help}, labels)
	}
	m := &metrics{
		connections: gauge("connections", "Connected hypervisors."),
		waiting:     gauge("waiting_requests", "Requests that wait for the volume to open or for free space."),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: prefix + "request_seconds", Help: "Time in seconds from taking a request to answering it.",
			Buckets: prometheus.ExponentialBuckets(64e-6, 4, 10)}, []string{"volume", "command"}),
		bytes:        counter("request_bytes_total", "Bytes covered by successful requests.", "volume", "command"),
		errors:       counter("request_errors_total", "Number of requests that failed.", "volume", "command"),
		brokenQueues: counter("queue_errors_total", "Queues stopped because of a malformed ring.", "volume"),
		refused: prometheus.NewCounter(prometheus.CounterOpts{
			Name: prefix + "connections_refused_total", Help: "Connections refused because of the connection limit."}),
	}
	if registry != nil {
		registry.MustRegister(m.connections, m.waiting, m.latency, m.bytes, m.errors, m.brokenQueues, m.refused)
	}
	return m
}

// socketMetrics are the series of one socket, which are looked up once.
type socketMetrics struct {
	connections, waiting prometheus.Gauge
	brokenQueues         prometheus.Counter
	latency              [len(commands)]prometheus.Observer
	bytes, errors        [len(commands)]prometheus.Counter
}

func (m *metrics) forSocket(name string) *socketMetrics {
	k := &socketMetrics{connections: m.connections.WithLabelValues(name), waiting: m.waiting.WithLabelValues(name),
		brokenQueues: m.brokenQueues.WithLabelValues(name)}
	for op, command := range commands {
		k.latency[op] = m.latency.WithLabelValues(name, command)
		k.bytes[op], k.errors[op] = m.bytes.WithLabelValues(name, command), m.errors.WithLabelValues(name, command)
	}
	return k
}

func (m *metrics) forget(name string) {
	for _, vec := range []*prometheus.MetricVec{m.connections.MetricVec, m.waiting.MetricVec, m.latency.MetricVec,
		m.bytes.MetricVec, m.errors.MetricVec, m.brokenQueues.MetricVec} {
		vec.DeletePartialMatch(prometheus.Labels{"volume": name})
	}
}

func (k *socketMetrics) count(r *request, now time.Time) {
	op := r.Op
	if r.serial {
		op = 0
	}
	k.latency[op].Observe(now.Sub(r.started).Seconds())
	if r.Err != nil {
		k.errors[op].Inc()
	} else {
		k.bytes[op].Add(float64(r.Length + r.after))
	}
}

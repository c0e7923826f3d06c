// Package iometrics measures the commands that a server executes on each volume.
package iometrics

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Class groups commands for metrics.
type Class uint8

// The classes.
const (
	Other Class = iota
	ReadData
	WriteData
	FlushData
	UnmapData
)

func (c Class) String() string {
	return [...]string{"other", "read", "write", "flush", "unmap"}[c]
}

const classes = int(UnmapData) + 1

// latencyBuckets reach from 20 microseconds to 10 seconds.
var latencyBuckets = prometheus.ExponentialBuckets(20e-6, 2, 20)

// maxDetailed is how many volumes may be in use before their histograms are published in short
// form.
const maxDetailed = 32

// Volumes has the series of the volumes in use. It is a prometheus.Collector.
type Volumes struct {
	errors, bytes *prometheus.CounterVec
	latency       *prometheus.HistogramVec

	mu     sync.Mutex
	meters map[string]*Meter
}

// New returns the series of a protocol. Its command set and its word for success are for the help.
func New(protocol, commandSet, success string) *Volumes {
	labels := []string{"volume", "class"}
	counter := func(name, help string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "pstorage", Subsystem: protocol, Name: name, Help: help}, labels)
	}
	return &Volumes{
		errors: counter("errors_total", commandSet+" commands that completed with a status other than "+success+"."),
		bytes:  counter("bytes_total", "Bytes transferred by "+commandSet+" commands."),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "pstorage", Subsystem: protocol, Name: "latency_seconds",
			Help: "Latency of " + commandSet + " commands in seconds.", Buckets: latencyBuckets}, labels),
		meters: map[string]*Meter{},
	}
}

// Describe implements prometheus.Collector.
func (v *Volumes) Describe(out chan<- *prometheus.Desc) {
	v.errors.Describe(out)
	v.bytes.Describe(out)
	v.latency.Describe(out)
}

// Collect implements prometheus.Collector. With more than maxDetailed volumes, it omits the empty
// histograms and every second bucket of the others.
func (v *Volumes) Collect(out chan<- prometheus.Metric) {
	v.errors.Collect(out)
	v.bytes.Collect(out)
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, x := range v.meters {
		for i, c := range x.class {
			histogram := c.latency.(prometheus.Metric)
			var full dto.Metric
			if len(v.meters) <= maxDetailed || histogram.Write(&full) != nil {
				out <- histogram
			} else if h := full.Histogram; h.GetSampleCount() > 0 {
				buckets := map[float64]uint64{}
				for k := 1; k < len(h.Bucket); k += 2 {
					buckets[h.Bucket[k].GetUpperBound()] = h.Bucket[k].GetCumulativeCount()
				}
				out <- prometheus.MustNewConstHistogram(histogram.Desc(), h.GetSampleCount(), h.GetSampleSum(), buckets, x.volume, Class(i).String())
			}
		}
	}
}

// Meter has the series of one volume, looked up once.
type Meter struct {
	all    *Volumes
	volume string
	refs   int
	class  [classes]struct {
		errors, bytes prometheus.Counter
		latency       prometheus.Observer
	}
}

// Meter returns the meter of a volume. The caller releases it.
func (v *Volumes) Meter(volume string) *Meter {
	v.mu.Lock()
	defer v.mu.Unlock()
	x := v.meters[volume]
	if x == nil {
		x = &Meter{all: v, volume: volume}
		for i := range x.class {
			name := Class(i).String()
			x.class[i].errors = v.errors.WithLabelValues(volume, name)
			x.class[i].bytes = v.bytes.WithLabelValues(volume, name)
			x.class[i].latency = v.latency.WithLabelValues(volume, name)
		}
		v.meters[volume] = x
	}
	x.refs++
	return x
}

// Release ends one use of the meter. The last one removes the volume's series.
func (x *Meter) Release() {
	v := x.all
	v.mu.Lock()
	defer v.mu.Unlock()
	if x.refs--; x.refs > 0 {
		return
	}
	delete(v.meters, x.volume)
	match := prometheus.Labels{"volume": x.volume}
	v.errors.DeletePartialMatch(match)
	v.bytes.DeletePartialMatch(match)
	v.latency.DeletePartialMatch(match)
}

// Count counts a command. The bytes of one that has failed do not count.
func (x *Meter) Count(class Class, took time.Duration, bytes int, succeeded bool) {
	c := &x.class[class]
	if c.latency.Observe(took.Seconds()); succeeded {
		c.bytes.Add(float64(bytes))
	} else {
		c.errors.Inc()
	}
}

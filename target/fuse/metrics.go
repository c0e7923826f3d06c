package fuse

import (
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// latencies counts the kernel's requests, and how long they took. It implements fuse.LatencyMap.
type latencies struct {
	seconds *prometheus.HistogramVec
	known   sync.Map // from go-fuse's name of a request to its prometheus.Observer
}

func newLatencies(registry prometheus.Registerer) (*latencies, error) {
	l := &latencies{seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "pstorage_mount_request_seconds", Help: "Latency of FUSE requests in seconds.",
		Buckets: prometheus.ExponentialBuckets(1e-5, 4, 11), // 10 us to 10 s
	}, []string{"request"})}
	return l, registry.Register(l.seconds)
}

// Add implements fuse.LatencyMap.
func (l *latencies) Add(request string, took time.Duration) {
	observer, ok := l.known.Load(request)
	if !ok {
		observer, _ = l.known.LoadOrStore(request, l.seconds.WithLabelValues(strings.ToLower(request)))
	}
	observer.(prometheus.Observer).Observe(took.Seconds())
}

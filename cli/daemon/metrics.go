package daemon

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Limits of the metrics listener.
const (
	metricsHeaderTimeout = 5 * time.Second
	metricsIdleTimeout   = time.Minute
	metricsHeaderSize    = 16 << 10
	metricsParallel      = 4
	metricsCloseTimeout  = time.Second
)

// newRegistry returns a registry with the metrics of the process itself.
func newRegistry() *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return registry
}

// Metrics serves /metrics and /debug/pprof.
type Metrics struct {
	server   *http.Server
	listener net.Listener
	done     chan struct{}
}

// serveMetrics serves the page at an address.
func serveMetrics(address string, insecure bool, registry *prometheus.Registry, logger *slog.Logger) (*Metrics, error) {
	listener, err := Listen(address, insecure)
	if err != nil {
		return nil, err
	}
	m := &Metrics{
		listener: listener, done: make(chan struct{}),
		server: &http.Server{
			Handler: metricsHandler(registry), ReadHeaderTimeout: metricsHeaderTimeout, IdleTimeout: metricsIdleTimeout,
			MaxHeaderBytes: metricsHeaderSize, ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
		},
	}
	go func() {
		defer close(m.done)
		_ = m.server.Serve(listener)
	}()
	return m, nil
}

func metricsHandler(registry *prometheus.Registry) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: metricsParallel}))
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return mux
}

// Addr returns the address of the page.
func (m *Metrics) Addr() string { return m.listener.Addr().String() }

// Close closes the listener and, after a short time, the remaining connections.
func (m *Metrics) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), metricsCloseTimeout)
	defer cancel()
	if m.server.Shutdown(ctx) != nil {
		_ = m.server.Close()
	}
	<-m.done
}

package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sys/unix"

	"pstorage/cli/cmdutil"
	"pstorage/internal/lockfile"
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
	mux.Handle("/debug/pprof/mutex", mutexSampler.serve(pprof.Handler("mutex")))
	mux.Handle("/debug/pprof/block", blockSampler.serve(pprof.Handler("block")))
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

// Listen opens HOST:PORT or unix:PATH. Addresses other than loopback need insecure.
func Listen(address string, insecure bool) (net.Listener, error) {
	if path, isUnix := strings.CutPrefix(address, "unix:"); isUnix {
		return listenUnix(path)
	}
	if err := cmdutil.CheckAddress(address, insecure); err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", address)
	if errors.Is(err, unix.EADDRINUSE) {
		return nil, fmt.Errorf("%s is in use by another process; choose a different address, or use port 0 for any free port: %w", address, err)
	}
	return listener, err
}

// listenUnix listens on a unix socket. It replaces a socket that no process answers on any more,
// but no other file.
func listenUnix(path string) (net.Listener, error) {
	listener, err := net.Listen("unix", path)
	if !errors.Is(err, unix.EADDRINUSE) {
		return listener, err
	}
	if info, statErr := os.Lstat(path); statErr != nil || info.Mode().Type() != os.ModeSocket {
		return nil, fmt.Errorf("%s already exists and is not a socket: %w", path, err)
	}
	if conn, dialErr := net.Dial("unix", path); dialErr == nil {
		conn.Close()
		return nil, fmt.Errorf("%s: %w", path, lockfile.ErrHeld)
	}
	if err := os.Remove(path); err != nil {
		return nil, err
	}
	return net.Listen("unix", path)
}

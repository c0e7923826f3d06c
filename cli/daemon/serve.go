package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"pstorage/admin/report"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/internal/keycheck"
	"pstorage/cli/print"
	"pstorage/cs/smart"
	"pstorage/ha/address"
	"pstorage/internal/lockfile"
	"pstorage/meta/discovery"
	"pstorage/meta/monitoring/daemons"
	"pstorage/target"
)

// CloseTimeout is how long a daemon may take to end. systemd, or a script that stops it, expects
// that within 5 s. A daemon whose flush waits for slow disks takes longer, and notifies systemd.
const CloseTimeout = 4500 * time.Millisecond

// Runtime is what a service gets from its process.
type Runtime struct {
	Logger   *slog.Logger
	Registry *prometheus.Registry
	notify   func(state string) // tells the service manager
	self     *report.Process    // what the process can tell about itself
	disks    *smart.Monitor     // is told the folders of the service
	upkeep   *upkeep
}

// Service is a service that was started.
type Service struct {
	Urls    []string // one line for each address
	console string   // address of the web console; empty: there is none
	Close   func() error
	Busy    func() bool     // reports whether close waits for disks that are slow, but work; nil: never
	Failed  <-chan struct{} // closed when the service cannot continue; close returns the reason. nil: it never is
	moved   <-chan struct{} // closed when it has to be started again (readdressed). nil: it never is
	serving <-chan struct{} // closed when clients that try only once can connect. nil: at once
}

// closeFirst adds a part that must end before the rest of the service.
func (s *Service) closeFirst(part func() error) {
	rest := s.Close
	s.Close = func() error { return errors.Join(part(), rest()) }
}

// Process is the common part of the commands that run until a signal ends them.
type Process struct {
	Env      *cmdutil.Env
	Cluster  string // whose certificate of this machine it renews; empty: none
	Name     string // tells it from other daemons of its kind on this machine
	Lock     string // path of the file to lock; empty: none
	Services int    // number of daemons in this process
	Metrics  string // address of the metrics page; empty: none
	// Until returns the context in which the service runs; nil: until a signal ends it.
	Until func(context.Context) (context.Context, context.CancelFunc)

	inWritePath bool // the writeback of a mapped volume can wait for it

	logFile string // also receives the log; empty: none
	quiet   bool   // standard error gets only warnings and errors, without repeats
}

// logger returns the logger of the process. recent receives a copy of the log for reports.
func (d Process) logger(recent io.Writer) (*slog.Logger, error) {
	level, err := d.Env.Level()
	if err != nil {
		return nil, err
	}
	if d.logFile != "" {
		recent = io.MultiWriter(recent, &logFile{path: d.logFile, limit: maxLogSize})
	}
	terminal := d.Env.LogHandler(d.Env.Err, level)
	if d.quiet {
		terminal = newWithoutRepeats(d.Env.LogHandler(d.Env.Err, slog.LevelWarn))
	}
	return slog.New(slog.NewMultiHandler(slog.NewTextHandler(recent, &slog.HandlerOptions{Level: level}), terminal)), nil
}

// Run starts the service, reports that, and closes the service when a signal arrives.
func (d Process) Run(cmd *cobra.Command, start func(context.Context, Runtime) (*Service, error)) error {
	recent := &report.Recent{}
	logger, err := d.logger(recent)
	if err != nil {
		return err
	}
	if d.inWritePath {
		Protect(d.Env, logger)
	}
	warnOfKernel(logger)
	limitMemory(d.Services, d.Env.Getenv)
	if d.Lock != "" {
		lock, err := lockfile.Take(d.Lock)
		if err != nil {
			return fmt.Errorf("cannot start: %w", err)
		}
		defer lock.Release()
	}
	if d.Until == nil {
		d.Until = UntilSignal
	}
	ctx, stop := d.Until(cmd.Context())
	defer stop()
	ctx, end := context.WithCancel(ctx)
	defer end()
	if d.Env.Getenv("GOMEMLIMIT") == "" {
		go followLiveHeap(ctx)
	}
	registry := newRegistry()
	h := Runtime{logger, registry, func(state string) {
		if err := Notify(d.Env.Getenv("NOTIFY_SOCKET"), state); err != nil {
			logger.Warn("cannot notify the service manager", "error", err)
		}
	}, report.NewProcess(cmd.Name(), d.Name, cmdutil.Version, recent, registry), d.diskMonitor(cmd.Name(), logger), newUpkeep(logger)}
	h.self.AddFindings(h.upkeep.report)
	if d.Metrics != "" {
		metrics, err := serveMetrics(d.Metrics, d.Env.Insecure, h.Registry, logger)
		if err != nil {
			return fmt.Errorf("cannot serve metrics: %w", err)
		}
		defer metrics.Close()
		logger.Info("serving metrics", "url", "http://"+metrics.Addr()+"/metrics")
		h.self.Daemon.Metrics = metrics.Addr()
		h.watchAddresses(ctx, "metrics", d.Metrics)
	}
	if d.Cluster != "" {
		if err := h.self.Listen(ctx, host.ReportSockets(d.Env, d.Cluster), logger); err != nil {
			logger.Info("cannot open the report socket; make-report can reach this daemon only through the metadata servers", "error", err)
		}
		certificate := d.Env.Admin().Certificate(ctx, d.Cluster, logger)
		certificate.Renew(ctx)
		go certificate.Keep(ctx)
		h.self.Expires = certificate.Expires
	}
	orders := &orders{env: d.Env, self: h.self, log: logger, end: end}
	h.self.Obey, h.self.Daemon.TakesOrders = orders.obey, true
	service, err := start(ctx, h)
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil // a signal that ends the start is not a failure
	}
	if err != nil {
		return err
	}
	go h.disks.Run(ctx)
	if slices.Contains([]string{daemons.MetadataServer, daemons.ChunkServer, daemons.Targets}, cmd.Name()) && d.Cluster != "" {
		keys := keycheck.NewWatcher(d.Env, d.Cluster, logger)
		h.self.AddFindings(keys.Report)
		go keys.Run(ctx)
		h.watchHost(ctx, d.Env, d.Cluster)
		if cmd.Name() != daemons.Targets {
			go address.WatchDepartures(ctx, logger)
		}
	}
	return orders.confirmStop(d.untilSignal(ctx, h, service))
}

func (d Process) untilSignal(ctx context.Context, h Runtime, service *Service) error {
	printReady(d.Env, service.Urls, service.console)
	if d.Env.Getenv("NOTIFY_SOCKET") != "" && service.serving != nil {
		awaitServing(ctx, service.serving, h.Logger)
	}
	h.notify(Ready)
	var reason error
	select {
	case <-ctx.Done():
	case <-service.Failed:
	case <-service.moved:
		reason = errReaddressed
	}
	h.notify(Stopping)
	h.Logger.Info("stopping")
	h.self.Leave(ctx.Err() != nil)
	return errors.Join(reason, closeWithin(CloseTimeout, service.Close, h.extending(service.Busy)))
}

// extending returns busy, which also has the service manager wait longer while it reports true.
func (h Runtime) extending(busy func() bool) func() bool {
	if busy == nil {
		return nil
	}
	logOnce := sync.OnceFunc(func() { h.Logger.Info("waiting for data to be written to disk") })
	return func() bool {
		if !busy() {
			return false
		}
		logOnce()
		h.notify(Flushing)
		return true
	}
}

// syncTimeout is how much longer than closeTime a chunk server may take to sync its dirty data.
const syncTimeout = 30 * time.Second

// whileSyncing is running.busy for chunk servers. A sync shows no progress, so it reports true for
// syncTimeout from its first call, unless the server has failed.
func whileSyncing(failed <-chan struct{}) func() bool {
	began := sync.OnceValue(time.Now)
	return func() bool {
		select {
		case <-failed:
			return false
		default:
			return time.Since(began()) < syncTimeout
		}
	}
}

// PrintURLs prints the addresses of the service, and then that it is ready.
func PrintURLs(env *cmdutil.Env, ways []string) { printReady(env, ways, "") }

// printReady is PrintURLs for a service that may have a web console. Its address comes last, since
// scripts take all lines before "ready" for ways to volumes.
func printReady(env *cmdutil.Env, ways []string, console string) {
	view, lines := map[string]any{"ready": true, "ways": ways}, append(ways[:len(ways):len(ways)], "ready")
	if console != "" {
		view["console"], lines = console, append(lines, console)
	}
	if env.JSON {
		_ = print.JSON(env.Out, view)
		return
	}
	fmt.Fprintln(env.Out, strings.Join(lines, "\n"))
}

// closeWithin gives up if closing hangs. The process is about to end, and no acknowledged write
// depends on an orderly end.
func closeWithin(limit time.Duration, closeAll func() error, busy func() bool) error {
	began := time.Now()
	done := make(chan error, 1)
	go func() { done <- closeAll() }()
	ctx, cancel := target.WhileBusy(context.Background(), limit, busy)
	defer cancel()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("shutdown did not finish within %v; recovery will run at the next start", time.Since(began).Round(100*time.Millisecond))
	}
}

// diskMonitor returns the monitor for the disks of a daemon. Of the servers on a host, the one that
// holds a lock also watches the disks that no daemon uses; it keeps the lock until its process
// ends.
func (d Process) diskMonitor(kind string, log *slog.Logger) *smart.Monitor {
	host, _ := os.Hostname()
	config := smart.Config{Host: host, Daemon: kind + " " + d.Name, Program: d.Env.Getenv("PSTORAGE_SMARTCTL"), Logger: log}
	if kind == "csd" || kind == "mdsd" {
		path := filepath.Join(discovery.Paths(d.Env.Root(), d.Cluster).Run, "disks.lock")
		var lock *lockfile.Lock
		config.WholeHost = func() bool {
			if lock == nil {
				if _, held := lockfile.Held(path); !held {
					lock, _ = lockfile.Take(path) // another server has been faster, or does so later
				}
			}
			return lock != nil
		}
	}
	return smart.New(config)
}

// attend keeps the leading metadata server informed about the process and its disks.
func (h Runtime) attend(meta grpc.ClientConnInterface) {
	h.self.Attend(meta, h.Logger)
	h.disks.ReportTo(meta)
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/cli/report"
	"pstorage/cs/smart"
	"pstorage/meta/lockfile"
	"pstorage/target"
)

// closeTime is how long a daemon may take to end. systemd, or a script that stops it, expects that
// within 5 s. A daemon whose flush waits for slow disks takes longer, and notifies systemd.
const closeTime = 4500 * time.Millisecond

// serviceEnv is what a service gets from its process.
type serviceEnv struct {
	logger   *slog.Logger
	registry *prometheus.Registry
	notify   func(state string) // tells the service manager
	self     *report.Process    // what the process can tell about itself
	disks    *smart.Monitor     // is told the folders of the service
}

// running is a service that was started.
type running struct {
	urls    []string // one line for each address
	console string   // address of the web console; empty: there is none
	close   func() error
	busy    func() bool     // reports whether close waits for disks that are slow, but work; nil: never
	failed  <-chan struct{} // closed when the service cannot continue; close returns the reason. nil: it never is
	moved   <-chan struct{} // closed when it has to be started again (readdressed). nil: it never is
}

// daemonCommand is the common part of the commands that run until a signal ends them.
type daemonCommand struct {
	app      *app
	cluster  string // whose certificate of this machine it renews; empty: none
	name     string // tells it from other daemons of its kind on this machine
	lock     string // path of the file to lock; empty: none
	services int    // number of daemons in this process
	metrics  string // address of the metrics page; empty: none
	// until returns the context in which the service runs; nil: until a signal ends it.
	until func(context.Context) (context.Context, context.CancelFunc)
}

// run starts the service, reports that, and closes the service when a signal arrives.
func (d daemonCommand) run(cmd *cobra.Command, start func(context.Context, serviceEnv) (*running, error)) error {
	recent := &report.Recent{}
	logger, err := d.app.loggerTo(io.MultiWriter(recent, d.app.err))
	if err != nil {
		return err
	}
	daemon.WarnOfKernel(logger)
	daemon.LimitMemory(d.services, d.app.env)
	if d.lock != "" {
		lock, err := lockfile.Take(d.lock)
		if err != nil {
			return fmt.Errorf("cannot start: %w", err)
		}
		defer lock.Release()
	}
	if d.until == nil {
		d.until = daemon.UntilSignal
	}
	ctx, stop := d.until(cmd.Context())
	defer stop()
	registry := daemon.NewRegistry()
	h := serviceEnv{logger, registry, func(state string) {
		if err := daemon.Notify(d.app.env("NOTIFY_SOCKET"), state); err != nil {
			logger.Warn("service manager", "error", err)
		}
	}, report.NewProcess(cmd.Name(), d.name, version, recent, registry), d.diskMonitor(cmd.Name(), logger)}
	if d.metrics != "" {
		metrics, err := daemon.ServeMetrics(d.metrics, d.app.insecure, h.registry, logger)
		if err != nil {
			return fmt.Errorf("metrics: %w", err)
		}
		defer metrics.Close()
		logger.Info("metrics page", "url", "http://"+metrics.Addr()+"/metrics")
		h.self.Daemon.Metrics = metrics.Addr()
	}
	if d.cluster != "" {
		if err := h.self.Listen(ctx, d.app.reportSockets(d.cluster), logger); err != nil {
			logger.Info("make-report cannot ask this process without the metadata servers", "error", err)
		}
		certificate := d.app.certificate(ctx, d.cluster, logger)
		certificate.renew(ctx)
		go certificate.keep(ctx)
		h.self.Expires = certificate.expires
	}
	service, err := start(ctx, h)
	if err != nil {
		return interrupted(ctx, err)
	}
	go h.disks.Run(ctx)
	return d.untilSignal(ctx, h, service)
}

// interrupted returns nil if a signal has ended the start, since that is not a failure.
func interrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

func (d daemonCommand) untilSignal(ctx context.Context, h serviceEnv, service *running) error {
	d.app.printReady(service.urls, service.console)
	h.notify(daemon.Ready)
	var reason error
	select {
	case <-ctx.Done():
	case <-service.failed:
	case <-service.moved:
		reason = errReaddressed
	}
	h.notify(daemon.Stopping)
	h.logger.Info("stopping")
	h.self.Leave(ctx.Err() != nil)
	return errors.Join(reason, closeWithin(closeTime, service.close, h.extending(service.busy)))
}

// extending returns busy, which also has the service manager wait longer while it reports true.
func (h serviceEnv) extending(busy func() bool) func() bool {
	if busy == nil {
		return nil
	}
	logOnce := sync.OnceFunc(func() { h.logger.Info("waiting for chunk servers to write data to disk") })
	return func() bool {
		if !busy() {
			return false
		}
		logOnce()
		h.notify(daemon.Flushing)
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

// printURLs prints the addresses of the service, and then that it is ready.
func (a *app) printURLs(ways []string) { a.printReady(ways, "") }

// printReady is printURLs for a service that may have a web console. Its address comes last, since
// scripts take all lines before "ready" for ways to volumes.
func (a *app) printReady(ways []string, console string) {
	view, lines := map[string]any{"ready": true, "ways": ways}, append(ways[:len(ways):len(ways)], "ready")
	if console != "" {
		view["console"], lines = console, append(lines, console)
	}
	if a.json {
		_ = print.JSON(a.out, view)
		return
	}
	fmt.Fprintln(a.out, strings.Join(lines, "\n"))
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
		return fmt.Errorf("not everything had stopped after %v; it will recover at the next start", time.Since(began).Round(100*time.Millisecond))
	}
}

// defaultRoomWait is shorter than the time that clients wait: by default, Linux gives up a SCSI
// command after 30 s.
const defaultRoomWait = 20 * time.Second

// roomFlag adds --fail-on-nospace. Without a value it means at once.
func roomFlag(cmd *cobra.Command, wait *time.Duration) {
	const name = "fail-on-nospace"
	cmd.Flags().DurationVar(wait, name, defaultRoomWait, "have writes fail that find the cluster full, after `TIME`, or at once if none is given (--fail-on-nospace=5m)")
	cmd.Flags().Lookup(name).NoOptDefVal = "0s"
}

// metricsFlag adds --metrics.
func metricsFlag(cmd *cobra.Command, address *string) {
	cmd.Flags().StringVar(address, "metrics", "", "serve Prometheus /metrics and /debug/pprof at `ADDR`, HOST:PORT")
}

// expires tells when the machine's certificate expires, if it has one.
func (c certificate) expires() (time.Time, bool) {
	now, err := c.file.Credentials()
	if err != nil {
		return time.Time{}, false
	}
	return now.Certificate.NotAfter, true
}

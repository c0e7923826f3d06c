package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/blockstore/block"
	"pstorage/target/iscsi"
	"pstorage/target/nbd"
	"pstorage/target/scsi"
)

// drainTimeout is how long Close waits for the requests of clients.
const drainTimeout = 2 * time.Second

// Config of a Daemon.
type Config struct {
	// Catalog has the volumes to serve. If it is an io.Closer, as Volumes is, the daemon owns it and
	// closes it last.
	Catalog block.Catalog
	// NBD and ISCSI are addresses to listen on: HOST:PORT or unix:/path.
	NBD, ISCSI []string
	// NBDSockets adds a local socket to NBD, and says which users may connect to its Unix sockets.
	NBDSockets LocalSockets
	// NBDBindings is nbd.Config.Bindings.
	NBDBindings string
	// NBDExports says which volumes are served over NBD, and to which clients; nil: all volumes to all
	// clients.
	NBDExports *NBDExports
	// NBDTLS says how NBD is encrypted. If it authenticates clients, NBD may listen on any address.
	NBDTLS nbd.TLS
	// WaitForSpace has NVMe hosts, and NBD clients that cannot handle ENOSPC, wait for space without
	// a limit.
	WaitForSpace bool
	// Targets has the iSCSI targets, and Reservations saves their persistent reservations; nil: each
	// volume of the catalog is a target, and reservations last as long as the daemon.
	Targets      iscsi.Targets
	Reservations scsi.Reservations
	// LikeLUN has the properties of the LUNs of those targets.
	LikeLUN iscsi.LUN
	// Registered, if set, has further iSCSI targets, each of which is served on its own portals.
	Registered *Registered
	Logger     *slog.Logger          // nil: nothing is logged
	Registry   prometheus.Registerer // nil: no metrics
	// InsecureNetwork allows addresses other than loopback.
	InsecureNetwork bool
	// Busy reports whether requests wait for slow disks. Close waits for those; nil: it does not.
	Busy func() bool
}

// Daemon serves a catalog over NBD and iSCSI.
type Daemon struct {
	log        *slog.Logger
	catalog    block.Catalog
	open       openVolumes
	nbd        protocolServer
	localNBD   protocolServer // the same server, at the local socket
	sockets    LocalSockets
	configured []string // Config.NBD
	iscsi      protocolServer
	registered *registeredServer // nil: no registered targets
	busy       func() bool
	serving    sync.WaitGroup
}

// protocolServer is the server of one protocol, with its listeners.
type protocolServer struct {
	protocol  string
	server    server
	listeners []net.Listener
}

type server interface {
	Serve(net.Listener) error
	Shutdown(context.Context) error
}

// Start listens on all addresses and serves. ctx limits only the start.
func Start(ctx context.Context, cfg Config) (*Daemon, error) {
	d := &Daemon{log: cfg.Logger, catalog: cfg.Catalog, open: cfg.openVolumes(), busy: cfg.Busy, sockets: cfg.NBDSockets, configured: cfg.NBD}
	if d.log == nil {
		d.log = slog.New(slog.DiscardHandler)
	}
	exports := nbd.New(nbd.Config{Catalog: cfg.nbdCatalog(), Logger: d.log, Registry: cfg.Registry, TLS: cfg.NBDTLS,
		WaitForSpace: cfg.WaitForSpace, Bindings: cfg.NBDBindings, AddressBindings: claimsOf(cfg.Catalog)})
	d.nbd = protocolServer{protocol: "nbd", server: exports}
	d.iscsi = protocolServer{protocol: "iscsi", server: iscsi.New(iscsiConfig(&cfg, d.log))}
	local, err := cfg.NBDSockets.listen(ctx, cfg.NBD)
	if err != nil {
		d.log.Warn("local NBD clients must use the addresses of --nbd", "error", err)
	}
	d.localNBD = protocolServer{protocol: "nbd", server: exports, listeners: local}
	err = d.nbd.listen(ctx, cfg.NBD, cfg.InsecureNetwork || cfg.NBDTLS.Authenticates())
	if err == nil {
		err = errors.Join(cfg.NBDSockets.share(d.localNBD.listeners), cfg.NBDSockets.share(d.nbd.listeners))
	}
	if err == nil {
		err = d.iscsi.listen(ctx, cfg.ISCSI, cfg.InsecureNetwork)
	}
	if err != nil {
		d.localNBD.close()
		d.nbd.close()
		d.iscsi.close()
		return nil, err
	}
	d.serve(&d.localNBD)
	d.serve(&d.nbd)
	d.serve(&d.iscsi)
	d.registered = serveRegistered(&cfg, exports, d.log)
	return d, nil
}

// nbdCatalog returns the catalog for NBD.
func (c *Config) nbdCatalog() block.Catalog {
	if c.NBDExports != nil {
		return c.NBDExports
	}
	return c.Catalog
}

// iscsiConfig returns the configuration for iSCSI. If each volume is a target, it leaves out
// volumes in directories, since iSCSI names have no slashes, and those that openVolumes excludes.
func iscsiConfig(cfg *Config, log *slog.Logger) iscsi.Config {
	c := iscsi.Config{Catalog: cfg.Catalog, Targets: cfg.Targets, Reservations: cfg.Reservations, LikeLUN: cfg.LikeLUN,
		Claims: claimsOf(cfg.Catalog), Logger: log, Registry: cfg.iscsiMetrics("volumes")}
	if cfg.Targets == nil {
		c.Catalog = cfg.openVolumes()
	}
	return c
}

func (c *Config) openVolumes() openVolumes {
	open := openVolumes{topLevel: topLevel{c.Catalog}, exports: c.NBDExports}
	if c.Registered != nil {
		open.registry = c.Registered.Registry
	}
	return open
}

func (f *protocolServer) listen(ctx context.Context, addresses []string, insecure bool) error {
	for _, addr := range addresses {
		l, err := listen(ctx, addr, insecure, false)
		if err != nil {
			return fmt.Errorf("%s: cannot listen on %s: %w", f.protocol, addr, err)
		}
		f.listeners = append(f.listeners, l)
	}
	return nil
}

func (f *protocolServer) close() {
	for _, l := range f.listeners {
		_ = l.Close()
	}
}

func (f *protocolServer) addresses() []string {
	out := make([]string, len(f.listeners))
	for i, l := range f.listeners {
		out[i] = addressOf(l)
	}
	return out
}

func (d *Daemon) serve(f *protocolServer) {
	for _, l := range f.listeners {
		d.serving.Go(func() {
			d.log.Info("listening", "protocol", f.protocol, "address", addressOf(l))
			if err := f.server.Serve(l); err != nil && !errors.Is(err, iscsi.ErrClosed) {
				d.log.Error("listener failed", "protocol", f.protocol, "address", addressOf(l), "error", err)
			}
		})
	}
}

// NBD returns the addresses at which NBD is served: those of Config, with the ports that the system
// has chosen.
func (d *Daemon) NBD() []string { return d.nbd.addresses() }

// ISCSI returns the addresses at which iSCSI is served.
func (d *Daemon) ISCSI() []string { return d.iscsi.addresses() }

// ISCSIVolumes returns the volumes that are iSCSI targets at those addresses.
func (d *Daemon) ISCSIVolumes(ctx context.Context) ([]block.VolumeInfo, error) {
	return d.open.List(ctx)
}

// Close stops accepting connections, waits a few seconds for the requests under way (less if ctx
// ends, more while disks are busy), disconnects the clients, and closes the catalog. If the time
// was too short for some requests, Close returns an error; they are not lost by that.
func (d *Daemon) Close(ctx context.Context) error {
	ctx, cancel := WhileBusy(ctx, drainTimeout, d.busy)
	defer cancel()
	errs := make(chan error, 3)
	var group sync.WaitGroup
	for _, f := range []*protocolServer{&d.nbd, &d.iscsi} {
		group.Go(func() { errs <- f.shutdown(ctx) })
	}
	group.Go(func() { errs <- d.registered.shutdown(ctx) })
	group.Wait()
	d.serving.Wait()
	close(errs)
	var err error
	for e := range errs {
		err = errors.Join(err, e)
	}
	if c, ok := d.catalog.(io.Closer); ok && err == nil {
		err = c.Close()
	}
	return err
}

func (f *protocolServer) shutdown(ctx context.Context) error {
	if err := f.server.Shutdown(ctx); err != nil {
		return fmt.Errorf("%s: shutdown failed: %w", f.protocol, err)
	}
	return nil
}

package target

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/blockstore"
	"pstorage/meta/hapb"
	"pstorage/meta/targetpb"
	"pstorage/target/internal/nvme"
	"pstorage/target/iscsi"
	"pstorage/target/nbd"
	"pstorage/target/registry"
	"pstorage/target/reservations"
	"pstorage/target/scsi"
)

// Registered says which registered targets a daemon serves: those of one host.
type Registered struct {
	Registry       targetpb.TargetsClient
	Host, HostName string   // name under which targets were registered before the host had an identity, and its name for people
	HostID, Place  string   // its identity, and what tells it from copies of the machine (registry.Config); empty: it has none
	Client         [16]byte // whose leases the volumes are used under
	Incarnation    uint64   // rises with every start of the daemon
	LUNs           LUNs
	Reservations   scsi.Reservations // nil: they last as long as the daemon
	HA             *HA               // nil: targets do not move by themselves
	// Allowed refuses addresses that the cluster does not want served; nil: none. The answer may
	// change at any time.
	Allowed func(address string) error
	Network Network // nil: the host's
}

// Network replaces the host's network in simulations. It has no floating addresses.
type Network interface {
	// Listen opens a listener at IP:PORT.
	Listen(address string) (net.Listener, error)
	// DialContext connects to a chunk server.
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
	// Links returns the host's interfaces.
	Links(peers []netip.Addr) *hapb.Links
}

// Follow sets the remaining fields: the registry and the persistent reservations are at the
// metadata servers, and the volumes are used with the client's identity.
func (r *Registered) Follow(meta targetpb.TargetsClient, identity blockstore.Identity, volumes *Volumes) {
	r.Registry, r.Reservations, r.LUNs = meta, reservations.New(meta, volumes), volumes.LUNs()
	r.Client, r.Incarnation, r.Place = identity.ID, identity.Incarnation, identity.Place
}

func (r *Registered) allow(address string) error {
	if r.Allowed == nil {
		return nil
	}
	return r.Allowed(address)
}

// registeredServer serves the registered targets.
type registeredServer struct {
	agent   *registry.Agent
	movable *movable // nil: nothing moves
	protocolServer
	subsystems protocolServer
}

// serveRegistered begins to serve the registered targets, if the configuration has any. exports is
// the server for NBD exports, which may move too.
func serveRegistered(cfg *Config, exports *nbd.Server, log *slog.Logger) *registeredServer {
	r := cfg.Registered
	if r == nil {
		return nil
	}
	f := &registeredServer{}
	config := registry.Config{
		Registry: r.Registry, Host: r.Host, HostName: r.HostName, HostID: r.HostID, Place: r.Place,
		Client: r.Client, Incarnation: r.Incarnation, Release: r.LUNs.Release, Configured: present, Logger: log,
		Listen: func(ctx context.Context, address string) (net.Listener, error) {
			if err := r.allow(address); err != nil {
				return nil, err
			}
			// An administrator gave the target this address, so others may reach it.
			return listen(ctx, address, true, f.movable.takesPart())
		},
		Present: func(address string) bool {
			return r.allow(address) == nil && (f.movable.takesPart() || present(address))
		},
	}
	if r.Network != nil {
		config.Listen = func(_ context.Context, address string) (net.Listener, error) { return r.Network.Listen(address) }
		config.Present, config.Configured = nil, nil
	}
	if r.HA != nil {
		f.movable = newMovable(cfg, exports, log)
		config.Open, config.Leased = r.LUNs.warm, r.HA.Lease.Valid
	}
	node := r.LUNs.volumes.node
	if node != nil {
		config.Relay = node.Relay()
	}
	agent := registry.New(config)
	watch := func(name string) { agent.Watch(name); f.movable.look() }
	server := iscsi.New(iscsi.Config{
		Catalog: r.LUNs, Targets: agent, Watch: watch,
		Reservations: r.Reservations, Claims: claimsOf(r.LUNs.volumes), Relay: agent.Relay, Logger: log, Registry: cfg.iscsiMetrics("registered"),
	})
	if node != nil {
		node.Relay().Handle(server.ServeRelayed)
	}
	subsystems := nvme.New(nvme.Config{
		Catalog: r.LUNs, Targets: agent.Subsystems(), Cluster: r.LUNs.volumes.clusterID, Watch: watch,
		Reservations: r.Reservations, Claims: claimsOf(r.LUNs.volumes), Logger: log, Registry: cfg.Registry,
		WaitForSpace: cfg.WaitForSpace,
	})
	agent.ServeSubsystems(subsystems)
	agent.Start(server)
	f.subsystems = protocolServer{protocol: "nvme", server: subsystems}
	f.agent, f.protocolServer = agent, protocolServer{protocol: "iscsi", server: server}
	if f.movable != nil {
		f.movable.start(agent)
	}
	return f
}

// Serving is closed once the registered targets accept logins. It is nil if the daemon has none.
func (d *Daemon) Serving() <-chan struct{} {
	if d.registered == nil {
		return nil
	}
	return d.registered.agent.Serving()
}

// shutdown ends the sessions, and reports that no target is served any more.
func (f *registeredServer) shutdown(ctx context.Context) error {
	if f == nil {
		return nil
	}
	f.movable.stop(ctx)
	f.agent.Stop()
	subsystems := make(chan error)
	go func() { subsystems <- f.subsystems.shutdown(ctx) }()
	err := errors.Join(f.protocolServer.shutdown(ctx), <-subsystems)
	f.agent.ReportStopped()
	return errors.Join(err, f.movable.close())
}

// iscsiMetrics adds a label that separates the metrics of the daemon's two iSCSI servers.
func (c *Config) iscsiMetrics(targets string) prometheus.Registerer {
	if c.Registry == nil {
		return nil
	}
	return prometheus.WrapRegistererWith(prometheus.Labels{"targets": targets}, c.Registry)
}

package target

import (
	"context"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/ha/address"
	"pstorage/ha/agent"
	"pstorage/ha/parts"
	"pstorage/meta/hapb"
	"pstorage/meta/targetpb"
	"pstorage/target/nbd"
	"pstorage/target/registry"
)

// HA lets the leading metadata server decide what this node serves, once the host has joined high
// availability.
type HA struct {
	Client hapb.HAClient
	Lease  agent.Lease // of the node, with which its volumes stop
	Hello  *hapb.Hello
	// Served returns how many requests to volumes this daemon has answered, and their bytes.
	Served func() (requests, bytes uint64)
	// Folder is for records of what is served, and for sockets. The host empties it when it boots.
	Folder string
	// Map makes a volume a disk of this host by an NBD server, unless it is one, and returns the
	// disk's path. Unmap undoes that, by force although the disk is in use. Neither touches a disk
	// of another server.
	Map   func(ctx context.Context, volume, server string) (device string, err error)
	Unmap func(ctx context.Context, volume, server string, force bool) error
}

// movable serves what moves between nodes.
type movable struct {
	ha      *HA
	log     *slog.Logger
	targets *registry.Agent
	exports *movingExports // nil: this daemon has no exports
	volumes *Volumes
	host    parts.Host
	agent   *agent.Agent
	joined  atomic.Bool
}

// newMovable prepares to serve by the leader's orders. The host may be unable to hold addresses:
// that matters only once it has joined.
func newMovable(cfg *Config, server *nbd.Server, log *slog.Logger) *movable {
	ha := cfg.Registered.HA
	ha.Hello.AnyVolume, ha.Hello.Features = true, uint32(targetpb.Current)
	m := &movable{ha: ha, log: log, volumes: cfg.Registered.LUNs.volumes}
	if cfg.NBDExports != nil {
		m.exports = &movingExports{server: server, exports: cfg.NBDExports, log: log, listeners: map[string]net.Listener{}, open: map[string][]*os.File{},
			followers: map[string][]string{}, report: m.look,
			// An administrator gave the export this address, so others may reach it.
			listen: func(ctx context.Context, address string) (net.Listener, error) {
				return listen(ctx, address, true, true)
			}}
		cfg.NBDExports.moving = m.exports
	}
	m.host = parts.Host{Disk: m.disk, Logger: log, Left: left(ha.Lease)}
	links, dial := m.host.Links, new(net.Dialer).DialContext
	var err error
	if simulated := cfg.Registered.Network; simulated != nil {
		links, dial = simulated.Links, simulated.DialContext
	} else if m.host.Network, err = address.Open(log); err != nil {
		log.Info("high availability is unavailable on this host", "error", err)
	}
	prober := &agent.Prober{Meta: m.volumes.meta, Client: m.volumes.client, Dial: dial}
	m.agent = agent.New(agent.Config{HA: ha.Client, Lease: ha.Lease, Hello: ha.Hello, Parts: m.part, Joined: m.join, Logger: log,
		Records: agent.Directory(ha.Folder), Links: links, Prober: prober, Load: agent.NewLoad(ha.Served)})
	return m
}

// left returns how long the node's addresses may stay.
func left(lease agent.Lease) func() time.Duration {
	return func() time.Duration {
		if !lease.Valid() {
			return 0
		}
		return lease.Until() - lease.Now()
	}
}

func (m *movable) start(targets *registry.Agent) {
	m.targets = targets
	m.agent.Start()
}

// look has the leader told of the clients that are connected now.
func (m *movable) look() {
	if m != nil {
		m.agent.Look()
	}
}

// takesPart reports whether the host has joined. Then it gets addresses for some time, and listens
// there before it has them.
func (m *movable) takesPart() bool { return m != nil && m.joined.Load() }

func (m *movable) join(joined bool) {
	m.joined.Store(joined)
	m.targets.SetJoined(joined)
	if m.exports != nil {
		m.exports.join(joined)
	}
}

// stop stops everything that moves, before the servers are shut down.
func (m *movable) stop(ctx context.Context) {
	if m != nil {
		m.agent.Stop(ctx)
	}
}

// close gives up the addresses that are left.
func (m *movable) close() error {
	if m == nil || m.host.Network == nil {
		return nil
	}
	return m.host.Network.Close()
}

// part implements agent.Maker.
func (m *movable) part(of agent.Context, p *hapb.Part) (agent.Part, error) {
	switch x := p.GetPart().(type) {
	case *hapb.Part_Target:
		return &targetPart{targets: m.targets, selector: x.Target}, nil
	case *hapb.Part_TargetsAt:
		return &targetPart{targets: m.targets, selector: x.TargetsAt}, nil
	case *hapb.Part_Export:
		if m.exports == nil {
			return nil, parts.ErrUnsupported
		}
		return &exportPart{all: m.exports, name: x.Export}, nil
	case *hapb.Part_Volume:
		return &volumePart{volumes: m.volumes, name: strings.TrimPrefix(x.Volume, "/")}, nil
	}
	return m.host.Make(of, p)
}

// targetPart is a registered iSCSI target, or all targets that share an address.
type targetPart struct {
	targets  *registry.Agent
	mu       sync.Mutex
	selector string // the target's name, or the address
}

func (p *targetPart) name() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.selector
}

// Widen implements agent.Widener: other targets have come to share the address of this one.
func (p *targetPart) Widen(to *hapb.Part) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if to.GetTargetsAt() == "" || net.ParseIP(p.selector) != nil {
		return false
	}
	p.targets.Widen(p.selector, to.GetTargetsAt())
	p.selector = to.GetTargetsAt()
	return true
}

// Start implements agent.Part.
func (p *targetPart) Start(ctx context.Context) error { return p.targets.Serve(ctx, p.name()) }

// Stop implements agent.Part. The agent of the targets closes volumes by force where it has to.
func (p *targetPart) Stop(ctx context.Context, _ bool) error {
	return p.targets.End(ctx, p.name(), func(open *os.File) { _ = address.Silence(open) })
}

// Check implements agent.Checker.
func (p *targetPart) Check(context.Context) error { return p.targets.Check(p.name()) }

// Suspend implements agent.Part.
func (p *targetPart) Suspend() { p.targets.Suspend(p.name()) }

// Quiesce implements agent.Quiescer.
func (p *targetPart) Quiesce(ctx context.Context) error { return p.targets.Quiesce(ctx, p.name()) }

// Resume implements agent.Quiescer.
func (p *targetPart) Resume() { p.targets.Resume(p.name()) }

// volumePart is a volume whose lease the node holds.
type volumePart struct {
	volumes *Volumes
	name    string
	mu      sync.Mutex
	device  block.Device
}

// Start implements agent.Part.
func (p *volumePart) Start(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.device != nil && !block.IsDead(p.device) {
		return nil
	}
	d, _, err := p.volumes.Open(ctx, p.name)
	if err != nil {
		return err
	}
	if p.device != nil {
		_ = p.device.Close()
	}
	p.device = d
	return nil
}

// Stop implements agent.Part. Without force it fails while others on this node use the volume.
func (p *volumePart) Stop(ctx context.Context, force bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.device != nil {
		_ = p.device.Close() // ends this use, without an error
		p.device = nil
	}
	if force {
		return p.volumes.release(ctx, p.name, true)
	}
	return p.volumes.handOver(ctx, p.name)
}

// Suspend implements agent.Part. The volume stops with the node's lease.
func (p *volumePart) Suspend() {}

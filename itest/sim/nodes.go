package sim

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/ha/address"
	"pstorage/ha/agent"
	"pstorage/meta/hapb"
	"pstorage/meta/targetpb"
)

// node is a machine that takes part in high availability. Its daemon has the real agent, and holds
// addresses with the real code; the kernel below that, and the service that moves, are simulated.
type node struct {
	host    *clientHost
	records agent.Directory

	mu        sync.Mutex
	addresses map[netip.Addr]time.Time // until when the kernel has them
	daemon    *daemon
	resumed   chan struct{} // closed when the stopped daemon goes on; nil: it is not stopped
}

// daemon is one process of a node.
type daemon struct {
	node    *node
	process *process
	agent   *agent.Agent
	serving atomic.Bool
}

// kernelLate is how long after its lifetime the kernel removes an address, at worst.
const kernelLate = 1200 * time.Millisecond

func (s *Sim) newNode(number int) *node {
	host := s.newClientHost(number)
	s.clients = append(s.clients, host)
	return &node{host: host, records: agent.Directory(filepath.Join(s.dir, host.name)), addresses: map[netip.Addr]time.Time{}}
}

// start starts the node's daemon.
func (n *node) start() error {
	p, err := n.host.begin()
	if err != nil {
		return err
	}
	name, s := n.host.name, n.host.s
	d := &daemon{node: n, process: p}
	link := &hapb.Link{Name: "eth0", Up: true, Networks: []string{netip.AddrFrom4([4]byte{10, 0, 0, byte(n.host.number)}).String() + "/24"}}
	d.agent = agent.New(agent.Config{HA: hapb.NewHAClient(p.meta), Lease: p.store.NodeLease(),
		Parts: d.part, Records: d, Logger: s.trace.logger(name), LeftOut: s.options.LeftOut,
		Hello: &hapb.Hello{HostId: name, Name: name, Place: name, Client: []byte{15: byte(n.host.number)}, Incarnation: n.host.incarnation,
			Features: uint32(targetpb.Current)},
		Links: func([]netip.Addr) *hapb.Links { return &hapb.Links{Links: []*hapb.Link{link}} }, Load: func() *hapb.Load { return &hapb.Load{} }})
	n.mu.Lock()
	n.daemon = d
	n.mu.Unlock()
	d.agent.Start()
	return nil
}

// kill kills the daemon. With power, the kernel forgets its addresses and the records too.
func (n *node) kill(power bool) {
	n.mu.Lock()
	d := n.daemon
	n.daemon = nil
	if power {
		clear(n.addresses)
	}
	n.mu.Unlock()
	if d == nil {
		return
	}
	d.process.die(power)
	d.agent.Stop(context.Background())
	d.process.end()
	if power {
		n.host.s.must(os.RemoveAll(string(n.records)))
	}
}

// pause stops the daemon, as SIGSTOP does, until resume is called.
func (n *node) pause() (resume func()) {
	resumed := make(chan struct{})
	n.mu.Lock()
	n.resumed = resumed
	n.mu.Unlock()
	n.host.s.trace.logf(n.host.name, "stopped")
	n.host.s.net.freeze(n.host.name, true)
	return func() {
		n.mu.Lock()
		n.resumed = nil
		n.mu.Unlock()
		close(resumed)
		n.host.s.net.freeze(n.host.name, false)
	}
}

// state reports whether the node answers the service's clients, and whether it has an address.
func (n *node) state(ip netip.Addr) (serves, has bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.daemon != nil && n.resumed == nil && n.daemon.serving.Load(), time.Now().Before(n.addresses[ip])
}

var errKilled = errors.New("the process was killed")

// syscall does something in the kernel as soon as the process runs, unless it is killed.
func (d *daemon) syscall(do func()) error {
	n := d.node
	n.mu.Lock()
	defer n.mu.Unlock()
	for n.resumed != nil {
		resumed := n.resumed
		n.mu.Unlock()
		<-resumed
		n.mu.Lock()
	}
	if n.daemon != d {
		return errKilled
	}
	do()
	return nil
}

// Link implements address.Kernel.
func (d *daemon) Link(int) (address.Link, error) {
	return address.Link{Up: true, MAC: net.HardwareAddr{2, 5: byte(d.node.host.number)}}, d.syscall(func() {})
}

// Set implements address.Kernel.
func (d *daemon) Set(_ int, ip netip.Addr, _ netip.Prefix, seconds int) error {
	return d.syscall(func() { d.node.addresses[ip] = time.Now().Add(time.Duration(seconds)*time.Second + kernelLate) })
}

// Unset implements address.Kernel.
func (d *daemon) Unset(_ int, ip netip.Addr, _ netip.Prefix) error {
	return d.syscall(func() { delete(d.node.addresses, ip) })
}

// Send implements address.Kernel.
func (d *daemon) Send(int, []byte) error { return d.syscall(func() {}) }

// Save implements agent.Records.
func (d *daemon) Save(order *hapb.Order) (err error) {
	killed := d.syscall(func() { err = d.node.records.Save(order) })
	return errors.Join(killed, err)
}

// Remove implements agent.Records.
func (d *daemon) Remove(resource string) (err error) {
	killed := d.syscall(func() { err = d.node.records.Remove(resource) })
	return errors.Join(killed, err)
}

// Load implements agent.Records.
func (d *daemon) Load() ([]*hapb.Order, error) { return d.node.records.Load() }

// part implements agent.Maker: whatever is not an address is the service.
func (d *daemon) part(_ agent.Context, p *hapb.Part) (agent.Part, error) {
	if p.GetAddress() == "" {
		return service{d}, nil
	}
	ip, err := netip.ParseAddr(p.GetAddress())
	return &heldAddress{daemon: d, ip: ip}, err
}

// service answers clients from Start on, and never asks whether it may.
type service struct{ *daemon }

// Start implements agent.Part.
func (s service) Start(ctx context.Context) error {
	return s.syscall(func() { s.serving.Store(ctx.Err() == nil) })
}

// Stop implements agent.Part.
func (s service) Stop(context.Context, bool) error {
	s.serving.Store(false)
	return nil
}

// Suspend implements agent.Part.
func (s service) Suspend() { s.serving.Store(false) }

// Widen implements agent.Widener.
func (s service) Widen(to *hapb.Part) bool { return to.GetTargetsAt() != "" }

// heldAddress is an address that moves with the service.
type heldAddress struct {
	daemon *daemon
	ip     netip.Addr
	held   atomic.Pointer[address.Held]
}

// Start implements agent.Part.
func (a *heldAddress) Start(context.Context) error {
	if before := a.held.Swap(nil); before != nil {
		_ = before.Release() // it fails only if the process is killed
	}
	host, lease := a.daemon.node.host, a.daemon.process.store.NodeLease()
	held, err := address.Hold(address.Config{Kernel: a.daemon, IP: a.ip, Logger: host.s.trace.logger(host.name), LeftOut: host.s.options.LeftOut,
		Left: func() time.Duration { return lease.Until() - lease.Now() }})
	a.held.Store(held)
	return err
}

// Stop implements agent.Part.
func (a *heldAddress) Stop(context.Context, bool) error {
	if held := a.held.Swap(nil); held != nil {
		return held.Release()
	}
	return a.daemon.Unset(0, a.ip, netip.Prefix{})
}

// Suspend implements agent.Part.
func (a *heldAddress) Suspend() {
	if held := a.held.Load(); held != nil {
		held.Drop()
	}
}

package sim

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Times of the network.
const (
	leastDelay = 50 * time.Microsecond
	usualDelay = 500 * time.Microsecond // at most
	longDelay  = 40 * time.Millisecond  // at most, now and then
	longOneIn  = 200
	dialPoll   = 50 * time.Millisecond // how often a dial checks whether the other host can be reached
	backlog    = 256
)

// narrowMTU is the size of the largest segment that passes a narrow path.
const narrowMTU = 1500

// network carries bytes between hosts under virtual time. Within a connection bytes arrive in
// order, each segment after a delay of its own. Connections are independent of each other. If a
// direction is cut, its bytes wait, as TCP would send them again, until it is open or the
// connection is reset.
type network struct {
	mu     sync.Mutex
	seed   uint64
	delays map[[2]string]*rand.Rand // from, to
	hosts  map[string]*host
	shut   map[[2]string]bool // from, to: no bytes pass
	narrow map[[2]string]bool // from, to: a segment over narrowMTU blocks its connection
	since  map[string]string  // the host that now has another host's addresses (revert.go)
	pipes  []*pipe            // oldest first; the order of a map would depend on addresses

	impairments []impairment

	blocked string // an address that takes no connections from other hosts
}

// impairment is a fault of all links that it affects, including those of hosts that appear later.
type impairment struct {
	affects func(from, to string) bool
	cut     bool
	mtu     int // a larger segment blocks its connection; 0: unlimited
	delay   time.Duration
}

// impair adds an impairment, which lasts until heal.
func (n *network) impair(i impairment) {
	n.change(func() { n.impairments = append(n.impairments, i) })
}

// link returns the combined faults of a link. mu is held.
func (n *network) link(from, to string) impairment {
	l := impairment{cut: n.shut[[2]string{from, to}]}
	if n.narrow[[2]string{from, to}] {
		l.mtu = narrowMTU
	}
	for _, i := range n.impairments {
		if i.affects(from, to) {
			l.cut, l.mtu, l.delay = l.cut || i.cut, cmp.Or(i.mtu, l.mtu), l.delay+i.delay
		}
	}
	return l
}

// host is what the network knows of a machine.
type host struct {
	listeners map[string]*listener // by address; empty while no process runs
	paused    bool                 // its process is stopped: nothing gets in or out
	dead      bool                 // without power it does not even refuse connections
	idle      bool                 // its process was killed: the remaining goroutines reach nobody
}

func newNetwork(seed uint64) *network {
	return &network{seed: seed, delays: map[[2]string]*rand.Rand{}, hosts: map[string]*host{}, shut: map[[2]string]bool{},
		narrow: map[[2]string]bool{}, since: map[string]string{}}
}

// at returns a host. mu is held.
func (n *network) at(name string) *host {
	h := n.hosts[name]
	if h == nil {
		h = &host{listeners: map[string]*listener{}}
		n.hosts[name] = h
	}
	return h
}

// open reports whether bytes pass from one host to another. mu is held.
func (n *network) open(from, to string) bool {
	a, b := n.at(from), n.at(to)
	return !n.link(from, to).cut && !a.paused && !b.paused && !a.dead && !b.dead
}

// delay returns the delay of the next segment. mu is held.
func (n *network) delay(from, to string) time.Duration {
	r := n.delays[[2]string{from, to}]
	if r == nil {
		r = newStream(n.seed, from+">"+to)
		n.delays[[2]string{from, to}] = r
	}
	limit := usualDelay
	if r.IntN(longOneIn) == 0 {
		limit = longDelay
	}
	return leastDelay + n.link(from, to).delay + time.Duration(r.Int64N(int64(limit)))
}

// change changes the state of the network, and wakes everything that waits for it.
func (n *network) change(f func()) {
	n.mu.Lock()
	f()
	pipes := slices.Clone(n.pipes)
	n.mu.Unlock()
	for _, p := range pipes {
		p.wakeReader()
	}
}

// cut cuts or opens one direction between two hosts.
func (n *network) cut(from, to string, on bool) {
	n.change(func() { n.shut[[2]string{from, to}] = on })
}

// isolate cuts or opens the connections between a host and others, in the given directions.
func (n *network) isolate(name string, others []string, in, out, on bool) {
	n.change(func() {
		for _, o := range others {
			if o != name && in {
				n.shut[[2]string{o, name}] = on
			}
			if o != name && out {
				n.shut[[2]string{name, o}] = on
			}
		}
	})
}

// heal opens all connections, and ends all delays.
func (n *network) heal() {
	var all []*pipe
	n.change(func() {
		clear(n.shut)
		clear(n.narrow)
		n.impairments = nil
		for _, h := range n.hosts {
			h.paused = false
		}
		all = slices.Clone(n.pipes)
	})
	for _, p := range all {
		p.endDelay()
	}
}

// freeze makes a host look as if its process were stopped: data to and from it arrive later.
func (n *network) freeze(name string, on bool) {
	n.change(func() { n.at(name).paused = on })
}

// of returns the pipes that begin at a host, and those that end there. mu is held.
func (n *network) of(name string) (out, in []*pipe) {
	for _, p := range n.pipes {
		if p.from == name {
			out = append(out, p)
		}
		if p.to == name {
			in = append(in, p)
		}
	}
	return out, in
}

// kill ends the process on a host: its listeners and connections are gone. The other ends learn
// that when the network lets it through. With power, they learn nothing before the host is back
// (revive).
func (n *network) kill(name string, power bool) {
	n.mu.Lock()
	h := n.at(name)
	h.dead, h.idle = h.dead || power, true
	h.paused = h.paused && !power
	listeners := h.listeners
	h.listeners = map[string]*listener{}
	out, in := n.of(name)
	n.mu.Unlock()
	for _, l := range listeners {
		_ = l.Close()
	}
	for _, p := range in {
		p.kill()
	}
	for _, p := range out {
		if power {
			p.lose()
		}
		p.push(nil, syscall.ECONNRESET)
	}
}

// begin lets a new process on a host use the network.
func (n *network) begin(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.at(name).idle = false
}

// powerOn gives a host its power back.
func (n *network) powerOn(name string) {
	n.change(func() { n.at(name).dead = false })
}

// breakUsed resets all connections of a host that have data on their way.
func (n *network) breakUsed(name string) {
	n.mu.Lock()
	out, in := n.of(name)
	n.mu.Unlock()
	for _, p := range append(out, in...) {
		if p.waits() {
			p.reset()
			p.back.reset()
		}
	}
}

// stand gives a host the addresses of another one. With an empty name, the other host gets them
// back.
func (n *network) stand(name, of string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.since[of] = name
}

// has returns the host that has an address, and the address there.
func (n *network) has(addr string) (name, there string, err error) {
	name, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", "", err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if since := n.since[name]; since != "" {
		return since, net.JoinHostPort(since, port), nil
	}
	return name, addr, nil
}

// resetConnections resets all connections of a host, or only those with one other host.
func (n *network) resetConnections(name, other string) {
	n.mu.Lock()
	out, in := n.of(name)
	n.mu.Unlock()
	for _, p := range append(out, in...) {
		if other == "" || p.from == other || p.to == other {
			p.reset()
		}
	}
}

// lag delays all data that a host sends, including those on their way, to all hosts or to one. A
// connection that replaces a delayed one is fast, so that old requests arrive after newer ones.
func (n *network) lag(name, to string, by time.Duration) {
	n.mu.Lock()
	out, _ := n.of(name)
	n.mu.Unlock()
	for _, p := range out {
		if to == "" || p.to == to {
			p.slow(by)
		}
	}
}

// dial connects a host to an address.
func (n *network) dial(ctx context.Context, from, addr string) (net.Conn, error) {
	for {
		to, there, err := n.has(addr)
		if err != nil {
			return nil, err
		}
		c, wait, err := n.try(from, to, there)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "sim", Addr: hostPort(addr), Err: err}
		}
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			if c != nil {
				_ = c.Close()
			}
			return nil, &net.OpError{Op: "dial", Net: "sim", Addr: hostPort(addr), Err: ctx.Err()}
		}
		if c != nil {
			return c, nil
		}
	}
}

// try connects if both directions are open. Otherwise it returns after what time to try again.
func (n *network) try(from, to, addr string) (net.Conn, time.Duration, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.at(from).idle {
		return nil, 0, syscall.ENETDOWN
	}
	if !n.open(from, to) || !n.open(to, from) || addr == n.blocked && from != to {
		return nil, dialPoll, nil
	}
	l := n.at(to).listeners[addr]
	if l == nil {
		return nil, 0, syscall.ECONNREFUSED
	}
	there, back := n.newPipe(from, to), n.newPipe(to, from)
	there.back, back.back = back, there
	near := newConn(back, there, hostPort(from+":0"), hostPort(addr))
	far := newConn(there, back, hostPort(addr), hostPort(from+":0"))
	select {
	case l.accepted <- far:
		return near, n.delay(from, to) + n.delay(to, from), nil
	default:
		return nil, 0, syscall.ECONNREFUSED
	}
}

func (n *network) newPipe(from, to string) *pipe {
	p := &pipe{net: n, from: from, to: to, wake: make(chan struct{}, 1)}
	n.pipes = append(n.pipes, p)
	return p
}

func (n *network) forget(p *pipe) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pipes = slices.DeleteFunc(n.pipes, func(other *pipe) bool { return other == p })
}

// listen opens a listener at HOST:PORT.
func (n *network) listen(addr string) (*listener, error) {
	name, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.at(name)
	if h.listeners[addr] != nil {
		return nil, fmt.Errorf("listen %s: %w", addr, syscall.EADDRINUSE)
	}
	l := &listener{net: n, host: name, addr: hostPort(addr), accepted: make(chan *conn, backlog), closed: make(chan struct{})}
	h.listeners[addr] = l
	return l, nil
}

// address implements net.Addr.
type hostPort string

func (a hostPort) Network() string { return "sim" }
func (a hostPort) String() string  { return string(a) }

// listener implements net.Listener.
type listener struct {
	net      *network
	host     string
	addr     hostPort
	accepted chan *conn
	closed   chan struct{}
	once     sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.closed:
		return nil, net.ErrClosed
	default:
	}
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Close() error {
	l.once.Do(func() {
		close(l.closed)
		l.net.mu.Lock()
		if h := l.net.at(l.host); h.listeners[string(l.addr)] == l {
			delete(h.listeners, string(l.addr))
		}
		l.net.mu.Unlock()
		for {
			select {
			case c := <-l.accepted:
				_ = c.Close()
				continue
			default:
			}
			return
		}
	})
	return nil
}

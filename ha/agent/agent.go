package agent

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/retry"
	"pstorage/meta/hapb"
	"pstorage/meta/rules"
)

// Lease is the node's lease. While it is bound, the node's volumes stop with it. Times are those of
// Now, a clock that goes on while the machine is suspended.
type Lease interface {
	Bind()
	Unbind()
	Now() time.Duration
	// Confirmed extends the lease: the leader has heard what was sent at that time.
	Confirmed(sent, hold time.Duration)
	Until() time.Duration
	Valid() bool
}

// Config of an Agent.
type Config struct {
	HA    hapb.HAClient
	Lease Lease
	Hello *hapb.Hello
	Parts Maker
	// Records remember what is served for the daemon's next process.
	Records Records
	// Links returns the host's interfaces; it is given the peers that the leader has named last.
	// Load returns how busy the host is.
	Links func(peers []netip.Addr) *hapb.Links
	Load  func() *hapb.Load
	// Prober tests the chunk servers that the leader names; nil: none is probed.
	Prober *Prober
	// Joined is called when the node has joined, before it has a lease, and when it has left. It
	// must not call the agent.
	Joined func(joined bool)
	Logger *slog.Logger // nil: nothing is logged
	// LeftOut are the safety rules that a test switches off.
	LeftOut rules.Set
}

// Agent serves what the leading metadata server orders.
type Agent struct {
	cfg    Config
	log    *slog.Logger
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	news   chan struct{} // holds one: there is something to report

	confirmed time.Duration // when the last confirmed message was sent; only heartbeat uses it

	mu      sync.Mutex
	joined  bool
	valid   bool                    // the lease is
	ordered bool                    // orders have come since the lease ended
	number  uint64                  // of the newest orders on this stream
	peers   []netip.Addr            // that these orders name
	end     context.CancelCauseFunc // ends the stream
	runners map[string]*runner
	probes  map[string]context.CancelFunc // by the address of a chunk server
	reached map[string]bool               // their last results
}

// New returns an agent that does nothing before Start.
func New(cfg Config) *Agent {
	a := &Agent{cfg: cfg, log: cfg.Logger, news: make(chan struct{}, 1), end: func(error) {}, runners: map[string]*runner{},
		probes: map[string]context.CancelFunc{}, reached: map[string]bool{}}
	if a.log == nil {
		a.log = slog.New(slog.DiscardHandler)
	}
	if a.cfg.Joined == nil {
		a.cfg.Joined = func(bool) {}
	}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

// Start takes over what an earlier process has left, and begins to attend the leader.
func (a *Agent) Start() {
	if !a.cfg.LeftOut.Has(rules.R17left) {
		a.restore()
	}
	a.wg.Go(a.heartbeat)
	a.wg.Go(a.watchLease)
}

// Stop stops attending, and stops everything that is served. Other nodes may get it when the lease
// has ended for the leader.
func (a *Agent) Stop(ctx context.Context) {
	a.cancel()
	a.wg.Wait()
	a.mu.Lock()
	runners := slices.Collect(maps.Values(a.runners))
	a.mu.Unlock()
	var all sync.WaitGroup
	for _, r := range runners {
		all.Go(func() {
			if err := r.stopParts(ctx, 0, true); err != nil {
				a.log.Warn("cannot stop the resource cleanly", "name", r.name, "error", err)
				return
			}
			r.unrecord()
		})
	}
	all.Wait()
}

// Look has a report sent soon, as other clients are connected now.
func (a *Agent) Look() { a.tell() }

// tell has a report sent soon.
func (a *Agent) tell() { retry.Wake(a.news) }

// take follows a message of the leader: sent is when the message was sent that it confirms.
func (a *Agent) take(m *hapb.ToNode, sent time.Duration) {
	if !a.cfg.Lease.Valid() { // after a pause of the process, this may run before watchLease
		a.suspend()
	}
	if m.GetConfirmed() != 0 {
		a.cfg.Lease.Confirmed(sent, time.Duration(m.GetHoldMs())*time.Millisecond)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if m.GetOrders() != nil {
		a.obey(m.GetOrders())
	}
	a.valid = a.joined && a.cfg.Lease.Valid()
	if a.valid && a.ordered {
		for _, r := range a.runners {
			r.enable()
		}
	}
}

// obey takes over new orders. The caller holds Agent.mu.
func (a *Agent) obey(orders *hapb.Orders) {
	a.number, a.ordered, a.peers = orders.GetNumber(), true, peersOf(orders)
	a.probeServers(orders.GetChunkServers())
	joined := orders.GetJoined() && orders.GetRefused() == ""
	if joined != a.joined {
		a.joined = joined
		if joined {
			a.log.Info("high availability enabled on this host")
			a.cfg.Lease.Bind()
		} else {
			a.log.Info("high availability disabled on this host", "refused", orders.GetRefused())
			a.cfg.Lease.Unbind()
		}
		a.cfg.Joined(joined)
	}
	named := map[string]*hapb.Order{}
	if joined {
		for _, o := range orders.GetOrders() {
			named[o.GetResource().GetName()] = o
		}
	}
	for _, order := range named {
		a.inherit(order, named)
	}
	for name := range a.runners {
		if named[name] == nil {
			a.runners[name].give(nil)
		}
	}
	for name, order := range named {
		if r := a.runners[name]; r != nil {
			r.give(order)
		} else {
			a.newRunner(order)
		}
	}
	a.tell()
}

// newRunner starts the runner of a resource. It does nothing before the caller releases Agent.mu.
func (a *Agent) newRunner(order *hapb.Order) *runner {
	r := &runner{agent: a, name: order.GetResource().GetName(), wake: make(chan struct{}, 1), cancel: func() {}, order: order}
	a.runners[r.name] = r
	a.wg.Go(func() { r.run(a.ctx) })
	return r
}

func peersOf(orders *hapb.Orders) (peers []netip.Addr) {
	for _, text := range orders.GetPeers() {
		if ip, err := netip.ParseAddr(text); err == nil {
			peers = append(peers, ip)
		}
	}
	return peers
}

// links returns the host's interfaces.
func (a *Agent) links() *hapb.Links {
	a.mu.Lock()
	peers := a.peers
	a.mu.Unlock()
	return withinLimits(a.cfg.Links(peers))
}

// give replaces the order. The caller holds Agent.mu.
func (r *runner) give(order *hapb.Order) {
	if sameOrder(r.order, order) {
		return
	}
	if order == nil || order.GetGeneration() != r.order.GetGeneration() {
		r.moved = true
	}
	r.order = order
	r.cancel()
	retry.Wake(r.wake)
}

// sameOrder reports whether two orders say the same. What the resource went through does not count.
func sameOrder(x, y *hapb.Order) bool {
	if x == nil || y == nil || x.Action != y.Action || x.Generation != y.Generation || x.WithinMs != y.WithinMs {
		return x == y
	}
	return proto.Equal(&hapb.Resource{Parts: x.GetResource().GetParts()}, &hapb.Resource{Parts: y.GetResource().GetParts()})
}

// enable lets the resource be served. The caller holds Agent.mu.
func (r *runner) enable() {
	if !r.live {
		r.live = true
		r.cancel()
		retry.Wake(r.wake)
	}
}

// leaseLook is how often the lease is looked at, at least: timers stand still while the machine is
// suspended.
const leaseLook = 200 * time.Millisecond

// watchLease suspends everything when the lease ends.
func (a *Agent) watchLease() {
	for wait := leaseLook; retry.Wait(a.ctx.Done(), wait); {
		left := a.cfg.Lease.Until() - a.cfg.Lease.Now()
		if left <= 0 || !a.cfg.Lease.Valid() {
			a.suspend()
			left = leaseLook
		}
		wait = min(leaseLook, left)
	}
}

// suspend stops serving, without waiting for anything. Only orders that the leader gives on a new
// stream let it go on.
func (a *Agent) suspend() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.valid || a.cfg.LeftOut.Has(rules.R16hold) {
		return
	}
	a.log.Warn("the leader did not confirm this node in time; resources are suspended until it does")
	a.valid, a.ordered = false, false
	for _, r := range a.runners {
		r.live, r.suspended = false, true
		r.cancel()
		for _, p := range r.parts {
			p.Suspend()
		}
		if r.state == hapb.Serving_SERVING || r.state == hapb.Serving_KEPT {
			r.state = hapb.Serving_STARTING
		}
		retry.Wake(r.wake)
	}
	a.end(errEnded)
}

// report lists the resources.
func (a *Agent) report() *hapb.Report {
	a.mu.Lock()
	report := &hapb.Report{Orders: a.number, Reached: maps.Clone(a.reached)}
	served := map[*hapb.Serving][]*part{}
	for name, r := range a.runners {
		if r.order == nil && r.state == hapb.Serving_STOPPED {
			continue
		}
		s := &hapb.Serving{Name: name, State: r.state, Failure: reportable(r.failure)}
		if r.order != nil {
			s.Generation = r.order.GetGeneration()
		}
		report.Serving = append(report.Serving, s)
		switch {
		case r.state == hapb.Serving_STOPPED:
			s.Clients = r.clients
		case r.live:
			served[s] = r.parts
		}
	}
	a.mu.Unlock()
	slices.SortFunc(report.Serving, func(x, y *hapb.Serving) int { return strings.Compare(x.Name, y.Name) })
	for s, parts := range served {
		s.Clients = clients(parts)
	}
	return report
}

// maxFailure is the length of a reported failure, in bytes. The leader refuses over 1000, and adds
// words of its own when it stores one.
const maxFailure = 700

// reportable makes a failure fit into a heartbeat, whatever a program has printed. It keeps the
// beginning, which names the part, and the end, where programs print their errors.
func reportable(failure string) string {
	const gap = " ... "
	if keep := (maxFailure - len(gap)) / 2; len(failure) > maxFailure {
		failure = failure[:keep] + gap + failure[len(failure)-keep:]
	}
	return strings.ToValidUTF8(failure, "?")
}

// maxClients is how many connections of a resource are reported. Clients beyond that notice a move
// by their own timers.
const maxClients = 4096

func clients(parts []*part) (all []string) {
	for _, p := range parts {
		if c, ok := p.Part.(Connected); ok {
			all = append(all, c.Clients()...)
		}
	}
	slices.Sort(all)
	return all[:min(len(all), maxClients)]
}

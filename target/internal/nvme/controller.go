package nvme

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/internal/claim"
	"pstorage/internal/retry"
	"pstorage/target/internal/reservation"
	"pstorage/target/internal/san"
)

// settleTimeout is how long a new controller waits for its namespaces. Those that take longer
// become ready later.
const settleTimeout = 3 * time.Second

// The ANA states.
const (
	optimized    = 1
	nonOptimized = 2
	inaccessible = 3
)

// controller is the association of a host with a subsystem, or with the discovery service.
type controller struct {
	srv        *Server
	log        *slog.Logger
	subsystem  *subsystem // nil: it is a discovery controller
	id         uint16
	host       string // the NQN as the host spells it
	hostID     [16]byte
	cluster    [16]byte
	registrant reservation.ID
	portal     net.Addr
	group      uint16 // of the portal
	since      time.Time
	adminQueue *queue
	ctx        context.Context // ends with the controller, under Server.mu
	cancel     context.CancelFunc
	workers    sync.WaitGroup // I/O queues and namespaces
	keepAlive  keepAlive
	traffic    traffic

	// changed under Server.mu, and read without it
	who           san.Principal // final once it is admitted
	ana           atomic.Uint32
	namespaces    atomic.Pointer[map[uint32]*namespace]
	writesThrough atomic.Bool // the host has disabled the write cache

	// guarded by Server.mu
	admitted  bool
	stopping  bool
	registers registers
	grant     grant
	features  map[byte]uint32
	events    events
	queues    map[uint16]*queue       // for I/O
	live      map[*namespace]struct{} // whose goroutines run, including removed ones
	latest    map[uint32]*namespace   // by ID
	known     map[uint32]string       // the data that the host was shown last under each ID
	claims    []*claim.Use
}

func newController(q *queue, host string, hostID [16]byte, who san.Principal) *controller {
	c := &controller{srv: q.srv, log: q.log.With("host", host), host: host, hostID: hostID, who: who, registrant: registrantOf(hostID, who.Name),
		portal: q.conn.LocalAddr(), since: time.Now(), adminQueue: q, features: map[byte]uint32{}, queues: map[uint16]*queue{},
		live: map[*namespace]struct{}{}, latest: map[uint32]*namespace{}, known: map[uint32]string{}}
	c.events.queue = q
	c.namespaces.Store(&map[uint32]*namespace{})
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

func (c *controller) isInaccessible() bool { return c.ana.Load() == inaccessible }

// namespace returns an active namespace, or nil.
func (c *controller) namespace(id uint32) *namespace {
	if n := (*c.namespaces.Load())[id]; n != nil && !n.hidden.Load() {
		return n
	}
	return nil
}

// activeIDs returns the IDs of the active namespaces in order.
func (c *controller) activeIDs() []uint32 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(*c.namespaces.Load())), func(id uint32) bool { return c.namespace(id) == nil })
}

// admit gives a host its namespaces, and waits briefly until they are ready. It fails if the host
// has lost its access meanwhile.
func (c *controller) admit(who san.Principal) bool {
	c.srv.mu.Lock()
	c.who.User, c.who.AccountID, c.who.ByGroup = who.User, who.AccountID, who.ByGroup
	c.admitted = c.ctx.Err() == nil && c.mayStay(c.subsystem.info)
	admitted := c.admitted
	if admitted {
		c.follow()
		c.events.reset()
		c.srv.metrics.controllers.Inc()
		c.srv.changed(c.subsystem)
		c.log.Info("controller started", "controller", c.id)
	}
	c.srv.mu.Unlock()
	timeout := settleTimeout
	if keepAlive := time.Duration(c.keepAlive.milliseconds()) * time.Millisecond; keepAlive > 0 {
		timeout = min(timeout, keepAlive/2) // the host cannot renew the timer meanwhile
	}
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	for _, n := range *c.namespaces.Load() {
		select {
		case <-n.settled:
		case <-ctx.Done():
		}
	}
	return admitted
}

// mayStay reports whether a description still has the controller's host and portal.
func (c *controller) mayStay(info *san.Target) bool {
	group, served := info.GroupAt(c.portal)
	return served && group == c.group && info.Keeps(c.who)
}

// follow applies the subsystem's description and role. Server.mu is held.
func (c *controller) follow() {
	if !c.admitted || c.ctx.Err() != nil {
		return
	}
	if state := c.subsystem.stateOf(c.group); c.ana.Swap(state) != state {
		c.events.anaChanged()
	}
	before, next := *c.namespaces.Load(), map[uint32]*namespace{}
	var changed []uint32
	for _, l := range c.subsystem.lunsFor(c.who) {
		id, settings := uint32(l.Number), c.subsystem.info.Settings[l.Number]
		if next[id] = before[id]; next[id] == nil || next[id].lun != l {
			next[id] = c.startNamespace(l)
		}
		if next[id].size.Swap(settings.Size) != settings.Size {
			changed = append(changed, id)
		}
		if next[id].hidden.Load() && slices.Contains(settings.Unblocked, c.who.Name) {
			retry.Wake(next[id].missed)
		}
	}
	c.namespaces.Store(&next)
	for id, n := range before {
		if next[id] != n {
			n.remove()
			changed = append(changed, id)
		}
	}
	c.events.namespaceChanged(changed...)
}

func (c *controller) startNamespace(l san.LUN) *namespace {
	n := newNamespace(c, l)
	if _, isKnown := c.known[n.id()]; !isKnown {
		c.known[n.id()] = n.data()
	}
	earlier := c.latest[n.id()]
	c.latest[n.id()], c.live[n] = n, struct{}{}
	c.workers.Go(func() { n.run(earlier) })
	return n
}

// forget is called at the end of a namespace's goroutine.
func (c *controller) forget(n *namespace) {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	if delete(c.live, n); c.latest[n.id()] == n {
		delete(c.latest, n.id())
	}
	close(n.ended)
}

// addClaim keeps a claim until the controller ends, and returns the data that the host knows under
// the namespace's ID.
func (c *controller) addClaim(n *namespace, use *claim.Use) (known string) {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	c.claims = append(c.claims, use)
	return c.known[n.id()]
}

// know notes that the host has identified a namespace in place of an earlier one.
func (c *controller) know(n *namespace) {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	c.known[n.id()] = n.data()
}

// isBusy reports whether the controller has commands at a volume. Server.mu is held.
func (c *controller) isBusy() bool {
	for _, q := range c.queues {
		if q.running.Load() > 0 {
			return true
		}
	}
	return false
}

// kill ends the controller at once. Server.mu is held.
func (c *controller) kill() {
	c.cancel()
	c.adminQueue.kill()
	for _, q := range c.queues {
		q.kill()
	}
}

// stop ends the controller once the commands that have begun are answered. Server.mu is held.
func (c *controller) stop() {
	if c.stopping = true; len(c.queues) == 0 {
		c.kill()
	}
	for _, q := range c.queues {
		q.stop()
	}
}

// dropEvents is called when the admin queue has ended, and with it the controller.
func (c *controller) dropEvents() {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	switch c.events.drop(); {
	case c.adminQueue.dead.Load():
		c.kill()
	case len(c.queues) == 0: // the admin queue closes itself once its last answer is sent
		c.cancel()
	default:
		c.stop()
	}
	c.srv.changed(c.subsystem)
}

// removeQueue is called when a queue has no commands any more. The controller outlasts an I/O
// queue, because Linux closes those before it shuts a controller down.
func (c *controller) removeQueue(q *queue) {
	if q == c.adminQueue {
		c.end()
		return
	}
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	if delete(c.queues, q.id); c.stopping {
		c.stop()
	}
	c.workers.Done()
}

// end waits for the I/O queues and the namespaces. After a shutdown, it removes the host's claims.
func (c *controller) end() {
	c.keepAlive.stop()
	c.workers.Wait()
	if c.subsystem == nil {
		return
	}
	var ending sync.WaitGroup
	for _, use := range c.claims {
		ending.Go(func() {
			if err := use.End(c.srv.ctx, c.registers.isShutDown()); err != nil {
				c.log.Warn("cannot record that the host has disconnected", "err", err)
			}
		})
	}
	ending.Wait()
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	if c.admitted {
		c.srv.metrics.controllers.Dec()
		c.log.Info("controller ended", "controller", c.id, "shutdown", c.registers.isShutDown())
	}
	c.returnQueues()
	c.srv.leave(c)
}

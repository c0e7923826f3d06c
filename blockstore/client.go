package blockstore

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"pstorage/blockstore/clock"
	"pstorage/cs/shards"
	"pstorage/cs/wire"
	"pstorage/cs/wire/access"
	"pstorage/meta/metapb"
)

// Client is one process's access to a cluster: its identity, its sessions with chunk servers, its
// leases.
type Client struct {
	cfg      Config
	meta     metapb.MetaClient
	log      *slog.Logger
	me       *metapb.Client
	clock    *clock.Clock
	sessions atomic.Uint64
	ends     atomic.Uint64 // counts the ends of sessions with chunk servers
	warner   warner
	guard    *access.Guard

	parents   parents
	presences presences

	packViews  shards.Cache[*chunkState, *chunkState] // the chunks that have one
	relearning *rate.Limiter

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	node     NodeLease
	renewNow chan struct{} // holds one: leases are to be renewed at once

	copyRate atomic.Uint64 // recovery's limit on what flattening copies, in bytes per second; 0: none

	forwardAddress atomic.Value // string
	cluster        metapb.ClusterIDCache

	mu      sync.Mutex
	closed  bool
	links   map[uint32]*link
	known   map[uint32]*metapb.Server
	volumes map[*Volume]struct{}

	stopOrders context.CancelFunc   // stops takeOrders; set while volumes are open
	orders     map[volumeOrder]bool // in progress

	readBudgets readBudgets
}

// New returns a client. It makes no connection before a volume is opened.
func New(cfg Config) (*Client, error) {
	cfg.complete()
	if cfg.Meta == nil || cfg.Identity.ID == [16]byte{} {
		return nil, fmt.Errorf("blockstore: a client requires metadata servers and an identity")
	}
	c := &Client{cfg: cfg, meta: cfg.Meta, log: cfg.Logger, clock: clock.New(),
		links: map[uint32]*link{}, known: map[uint32]*metapb.Server{}, volumes: map[*Volume]struct{}{},
		renewNow: make(chan struct{}, 1),
		orders:   map[volumeOrder]bool{}, parents: parents{open: map[[16]byte]*sharedSnapshot{}}}
	c.guard = newGuard(&c.cfg)
	c.packViews.Limit, c.relearning = packViewsSize, rate.NewLimiter(relearnRate, relearnBurst)
	c.me = &metapb.Client{Id: cfg.Identity.ID[:], Incarnation: cfg.Identity.Incarnation, Host: cfg.Host, HostId: cfg.HostID}
	c.node.init(c)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	if cfg.Registry != nil {
		if err := cfg.Registry.Register((*collector)(c)); err != nil {
			return nil, fmt.Errorf("blockstore: metrics: %w", err)
		}
	}
	c.wg.Go(c.renewLoop)
	return c, nil
}

// Close closes every volume that is still open, and ends the sessions with chunk servers. It does
// not release the identity, which belongs to the caller.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	open := slices.Collect(maps.Keys(c.volumes))
	c.mu.Unlock()
	var first error
	for _, v := range open {
		if err := v.Close(); err != nil && first == nil {
			first = err
		}
	}
	c.cancel()
	c.wg.Wait()
	if c.cfg.Registry != nil {
		c.cfg.Registry.Unregister((*collector)(c))
	}
	return first
}

// Resize sets a file's size. A volume that this client has open grows at once, those of other
// clients with their next renewal.
func (c *Client) Resize(ctx context.Context, path string, size int64) error {
	info, err := c.meta.Resize(ctx, &metapb.ResizeRequest{Path: path, Size: uint64(size)})
	if err != nil {
		return fmt.Errorf("resize %s: %w", path, err)
	}
	for _, v := range c.open() {
		if v.file == info.Id {
			v.Grow(int64(info.Size))
		}
	}
	return nil
}

func (c *Client) open() []*Volume {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.volumes))
}

// Requests returns how many requests to the volumes that are open were completed, and the bytes
// that these read, wrote and zeroed. Both fall when a volume is closed.
func (c *Client) Requests() (requests, bytes uint64) {
	for _, v := range c.open() {
		for _, n := range []*counters{&v.metrics.reads, &v.metrics.writes, &v.metrics.zeroes} {
			for i := range n.buckets {
				requests += uint64(n.buckets[i].Load())
			}
			bytes += uint64(n.bytes.Load())
		}
	}
	return requests, bytes
}

// now returns the time on a clock that stops while the machine is suspended. Deadlines are measured
// on it, so that a suspension does not use them up.
func (c *Client) now() int64 { return int64(c.clock.Awake()) }

// leaseNow returns the time on the clock for leases. It goes on while the machine is suspended, as
// a lease runs out then, too.
func (c *Client) leaseNow() int64 { return int64(c.clock.Now()) }

// linkTo returns the link to a server, and begins to dial it at the first use.
func (c *Client) linkTo(id uint32) *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.links[id]; l != nil {
		return l
	}
	s := c.known[id]
	l := &link{c: c, id: id, addr: s.GetAddress(), redial: make(chan struct{}, 1)}
	l.local.Store(c.cfg.isLocal(s.GetHost()))
	c.links[id] = l
	if !c.closed {
		c.wg.Go(func() { l.run(c.ctx) })
	}
	return l
}

// rememberServers stores the state of chunk servers as the metadata servers report it. A server may
// have come back at another address while no open volume used it.
func (c *Client) rememberServers(servers []*metapb.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range servers {
		c.known[s.Id] = s
		if l := c.links[s.Id]; l != nil {
			l.setAddress(s.Address)
			l.local.Store(c.cfg.isLocal(s.Host))
		}
	}
}

// follow makes connections to chunk servers as the metadata servers say.
func (c *Client) follow(told *metapb.Protection) {
	if !c.guard.Follow(told) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.links {
		l.retry()
	}
}

// reportedUp reports whether the metadata servers have said that a server is up, or do not know
// yet.
func (c *Client) reportedUp(id uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := c.known[id].GetState()
	return state == metapb.Server_ACTIVE || state == metapb.Server_UNKNOWN
}

// linkChanged tells every volume that a link was connected or lost.
func (c *Client) linkChanged() {
	for _, v := range c.open() {
		v.retryRepairs()
	}
}

func (c *Client) clusterID(ctx context.Context) ([16]byte, error) {
	if c.cfg.ClusterID != [16]byte{} {
		return c.cfg.ClusterID, nil
	}
	id, err := c.cluster.Get(ctx, c.meta)
	if err != nil {
		err = fmt.Errorf("cannot get the cluster ID: %w", err)
	}
	return id, err
}

// call is a wire.Call with what the client needs when the answer comes.
type call struct {
	wire.Call
	fragment *fragment
	vs       *volumeServer
	ends     uint64 // Client.ends when the call was sent
	bytes    int64  // counted in the link's load
	slow     bool   // counted among the link's slow calls
	ofClone  bool   // of a parentRead: the level has a parent itself
	timing   timing
	answered int64 // when a write or flush was answered
}

// begin counts the call as in flight on its server's link.
func (c *call) begin(vs *volumeServer, bytes int64, slow bool) {
	c.vs, c.bytes, c.slow = vs, bytes, slow
	c.Owner, c.ends = c, vs.link.c.ends.Load()
	c.Err, c.Status = nil, wire.OK
	vs.link.bytes.Add(bytes)
	if slow {
		vs.link.slow.Add(1)
	}
}

// end takes the call off these counts.
func (c *call) end() {
	c.vs.link.bytes.Add(-c.bytes)
	if c.slow {
		c.vs.link.slow.Add(-1)
	}
	c.vs.link.noteProgress(&c.Call)
}

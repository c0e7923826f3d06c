package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"time"

	"google.golang.org/grpc"

	"pstorage/cs"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/store"
	"pstorage/cs/wire"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

const dataPort = ":2512"

// chunkServer is a chunk server, its machine and its disk.
type chunkServer struct {
	s       *Sim
	name    string
	host    string // its failure domain; empty: its name
	number  int
	disks   int // number of disks that it has had
	starts  int
	id      uint32
	dir     string // for identity and lock; the store is on the disk
	address string // the address for clients; empty: where it listens
	disk    *disktest.Mem
	slow    slowness
	flushes slowness
	scans   scanQueue
	server  *cs.Server // nil while it does not run
	meta    *client.Client
	store   *store.Store
}

func (s *Sim) metaAddresses() (addrs []string) {
	for _, m := range s.mds {
		addrs = append(addrs, m.name+clientPort)
	}
	return addrs
}

// reach returns the options with which a host reaches the metadata servers.
func (s *Sim) reach(from string) []client.Option {
	return []client.Option{client.WithDialOptions(grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		return s.net.dial(ctx, from, addr)
	}))}
}

// metaClient returns a client of the metadata servers for a host.
func (s *Sim) metaClient(from string) (*client.Client, error) {
	return client.New(s.metaAddresses(), s.reach(from)...)
}

// dialer returns a function that opens sessions with chunk servers from a host.
func (s *Sim) dialer(from string) func(context.Context, string, wire.Hello) (*wire.Conn, error) {
	return func(ctx context.Context, addr string, hello wire.Hello) (*wire.Conn, error) {
		nc, err := s.net.dial(ctx, from, addr)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", wire.ErrConn, err)
		}
		return wire.Open(ctx, nc, addr, hello)
	}
}

// createChunkServer creates a chunk server on a new machine.
func (s *Sim) createChunkServer(n int) (*chunkServer, error) {
	c := &chunkServer{s: s, name: fmt.Sprintf("cs%d", n), number: n}
	return c, c.create()
}

// create creates a chunk server on a new disk of the machine.
func (c *chunkServer) create() error {
	s := c.s
	c.disk = disktest.NewMem(s.options.Seed*100 + uint64(c.disks*chunkServers+c.number))
	c.dir = filepath.Join(s.dir, fmt.Sprintf("%s-%d", c.name, c.disks))
	c.disks++
	c.disk.Limit(s.options.diskSize())
	if err := c.makeFolder(); err != nil {
		return err
	}
	m, err := s.metaClient(c.name)
	if err != nil {
		return err
	}
	defer m.Close()
	o := cs.CreateOptions{Dir: c.dir, Cluster: "sim", Host: cmp.Or(c.host, c.name), Meta: m, Disk: c.disk}
	if s.options.Journals && c.number%2 == 0 {
		o.Journal, o.JournalSize = c.dir+"/journal", store.MinJournal
	}
	c.id, err = cs.Create(context.Background(), o)
	return err
}

// makeFolder creates the server's folder on its disk, durably.
func (c *chunkServer) makeFolder() error {
	if err := c.disk.MkdirAll(c.dir); err != nil {
		return err
	}
	for dir := c.dir; dir != "/"; dir = filepath.Dir(dir) {
		if err := c.disk.SyncDir(dir); err != nil {
			return err
		}
	}
	return c.disk.SyncDir("/")
}

// stream returns the random numbers for one purpose of the server's current process.
func (c *chunkServer) stream(purpose string) *rand.Rand {
	return newStream(c.s.options.Seed, fmt.Sprint(c.name, c.starts, purpose))
}

func (c *chunkServer) start() (err error) {
	c.starts++
	c.s.net.begin(c.name)
	if c.meta, err = c.s.metaClient(c.name); err != nil {
		return err
	}
	l, err := c.s.net.listen(c.name + dataPort)
	if err != nil {
		return err
	}
	var domain func() (cs.FailureDomain, error)
	if host := c.host; host != "" { // a script may have moved the disk
		domain = func() (cs.FailureDomain, error) { return cs.FailureDomain{Host: host}, nil }
	}
	c.server, err = cs.Start(context.Background(), cs.Config{Dir: c.dir, Meta: c.leader(), Disk: c.disk, Listener: l, Advertise: c.address,
		Dial: func(ctx context.Context, addr string) (net.Conn, error) { return c.s.net.dial(ctx, c.name, addr) },
		Wrap: c.wrap, Tune: c.tune, FailureDomain: domain, Logger: c.s.trace.logger(c.name), LeftOut: c.s.options.LeftOut})
	c.s.trace.logf(c.name, "starts: %v", err)
	if err == nil {
		c.s.mu.Lock()
		defer c.s.mu.Unlock()
		c.s.stores[c.name] = liveStore{c.store, c.id, cmp.Or(c.host, c.name)}
	}
	return err
}

// leader returns the server's client of the metadata servers.
func (c *chunkServer) leader() metapb.ChunkServersClient {
	if c.s.options.Packs || c.s.options.Script != nil {
		return orderTap{c.meta, c}
	}
	return c.meta
}

// internalJournal is the size of internal journals: just enough for the largest request.
const internalJournal = 3 << 20

// tune gives all servers but one an internal journal, unless they have another. A third of the
// writes would rather bypass it, unless a script decides.
func (c *chunkServer) tune(o *store.Options) {
	if c.number != chunkServers || c.s.options.Script != nil {
		o.InternalJournal = internalJournal
	}
	r := c.stream("bypass")
	o.Bypass = func() bool {
		if decided := c.s.bypass.Load(); decided != nil {
			return *decided
		}
		return r.IntN(3) == 0
	}
}

func (c *chunkServer) wrap(st *store.Store) cs.Engine {
	c.store = st
	return &slowEngine{st, &c.slow, &c.flushes, &c.s.stalled, c.stream("delays"), &c.scans}
}

const (
	maxSteps    = 8                      // operations of the disk before the process ends
	longestStop = 300 * time.Millisecond // if the disk has nothing to do
)

// stop kills the process at a random point of its disk operations. With power, it cuts the
// machine's power, and unsynced data may be lost.
func (c *chunkServer) stop(power bool) {
	r := c.stream("stop")
	c.disk.KillIn(1+r.IntN(maxSteps), func() { c.s.net.kill(c.name, power) })
	time.Sleep(time.Duration(r.Int64N(int64(longestStop))))
	c.disk.Kill()
	c.s.net.kill(c.name, power)
	c.s.trace.logf(c.name, "killed, power %v", power)
	c.s.mu.Lock()
	delete(c.s.stores, c.name)
	c.s.mu.Unlock()
	c.slow.set(0)
	server := c.server
	c.server, c.store = nil, nil
	var err error
	if server != nil { // else it could not start, and the seed has failed
		err = server.Close()
	}
	if err = errors.Join(err, c.meta.Close()); err != nil && !errors.Is(err, disk.ErrDead) {
		c.s.trace.logf(c.name, "closed: %v", err)
	}
	c.disk.Restart(power)
}

// back starts the server again. If its disk was filled meanwhile, it retries until there is space.
func (c *chunkServer) back() error {
	c.s.net.powerOn(c.name)
	err := c.start()
	for tries := 0; errors.Is(err, disk.ErrNoSpace) && tries < 60; tries++ {
		c.s.net.kill(c.name, false)
		if err = c.meta.Close(); err == nil {
			time.Sleep(time.Second)
			err = c.start()
		}
	}
	if err != nil {
		return err
	}
	c.s.countSound(c)
	return nil
}

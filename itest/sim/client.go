package sim

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/cache"
	"pstorage/blockstore/files"
	"pstorage/cs/disk/disktest"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/target/forward"
)

const (
	openTimeout = 20 * time.Second
	maxLife     = 25 * time.Second       // of a client process, roughly
	usualIdle   = 300 * time.Millisecond // of a worker between two requests
	maxDepth    = 4
	roomWait    = 10 * time.Second // for half of the processes: how long writes wait for space
)

// volume is a file that clients use. If a volume is switched to a snapshot, it counts as a new
// volume from then on.
type volume struct {
	number int
	path   string
	file   uint64
	clone  bool // created from a snapshot
}

// clientHost is a machine that runs one client process after the other.
type clientHost struct {
	s           *Sim
	name        string
	near        string // the machine whose replicas are read first; empty: none
	number      int
	incarnation uint64
	rand        *rand.Rand
	ssd         *disktest.Mem // for its read cache; nil: none
	turn        chan struct{} // held to start or end a process that several users share

	losesReplies atomic.Int32 // faults that lose the replies to its mount
	editing      sync.Map     // files.ID: a program of its mount has the file open for writing

	mu   sync.Mutex
	live *process
}

// process is one client process.
type process struct {
	host  *clientHost
	meta  *client.Client
	store *blockstore.Client
	cache *cache.Cache  // nil: none
	node  *forward.Node // nil: it shares no volume
	done  chan struct{} // closed when it was killed
	ended sync.Once

	cleared chan struct{}
	opened  sync.Map // path: *volume, the volume with this name when the process opened it
}

// asker is a process's connection to the metadata servers. It records which volumes the process
// opens, before it writes to them.
type asker struct {
	metapb.MetaClient
	p *process
}

func (a *asker) Open(ctx context.Context, in *metapb.OpenRequest, opts ...grpc.CallOption) (*metapb.OpenReply, error) {
	rep, err := a.MetaClient.Open(ctx, in, opts...)
	if err != nil {
		return nil, err
	}
	if a.p.host.s.fileModel.has(files.ID(rep.File.Id)) { // a file of a mount, which has a model of its own
		return rep, nil
	}
	v, err := a.p.host.s.opened(rep.File)
	a.p.opened.Store(in.Path, v)
	return rep, err
}

// begin starts a process.
func (c *clientHost) begin() (*process, error) {
	c.s.net.begin(c.name)
	m, err := c.s.metaClient(c.name)
	if err != nil {
		return nil, err
	}
	c.incarnation++
	p := &process{host: c, meta: m, done: make(chan struct{}), cleared: make(chan struct{})}
	if p.cache, err = c.openCache(); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	p.store, err = blockstore.New(blockstore.Config{Meta: &asker{m, p}, Identity: c.identity(), Host: cmp.Or(c.near, c.name), Logger: c.s.trace.logger(c.name),
		LeftOut: c.s.options.LeftOut, Dial: p.dial, Cache: p.cache})
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	c.mu.Lock()
	c.live = p
	c.mu.Unlock()
	return p, nil
}

// open opens the volume that has this name now.
func (p *process) open(path string, timeout time.Duration, o blockstore.OpenOptions) (*user, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	dev, err := p.store.Open(ctx, path, o)
	if err != nil {
		return nil, err
	}
	v, _ := p.opened.Load(path)
	return &user{p: p, v: v.(*volume), dev: dev, number: p.host.s.next(&p.host.s.userNumber) + 1, stop: make(chan struct{})}, nil
}

// kill kills the process. Nothing that it still sends gets out. Its goroutines are stopped.
func (p *process) kill() { p.die(false) }

// losePower kills the process together with its machine. Sent data that have not arrived are lost.
func (p *process) losePower() { p.die(true) }

func (p *process) die(power bool) {
	h := p.host
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.live != p || isClosed(p.done) {
		return
	}
	h.s.trace.logf(h.name, "killed, power %v", power)
	h.s.net.kill(h.name, power)
	h.s.net.powerOn(h.name)
	p.killCache(power)
	close(p.done)
}

// end stops all goroutines of the process.
func (p *process) end() {
	p.ended.Do(func() {
		defer close(p.cleared)
		if p.node != nil {
			p.node.Close()
		}
		err := p.store.Close()
		p.host.s.trace.logf(p.host.name, "ended: %v", err)
		p.closeCache()
		_ = p.meta.Close()
		p.host.s.net.kill(p.host.name, false)
		p.host.mu.Lock()
		p.host.live = nil
		p.host.mu.Unlock()
	})
}

func (c *clientHost) process() *process {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.live
}

// running returns the machine's process, and starts one if there is none. If the process is killed,
// requests that wait fail.
func (c *clientHost) running() (*process, error) {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	if p := c.process(); p != nil && !isClosed(p.done) {
		return p, nil
	}
	c.clear()
	p, err := c.begin()
	if err == nil {
		go func() {
			select {
			case <-p.done:
			case <-p.cleared:
				return
			}
			c.turn <- struct{}{}
			defer func() { <-c.turn }()
			p.end()
		}()
	}
	return p, err
}

// clear ends the machine's process, if there is one. The caller holds the turn.
func (c *clientHost) clear() {
	if p := c.process(); p != nil {
		p.end()
	}
}

// run runs client processes until the workload ends.
func (c *clientHost) run() {
	for !c.s.stopping() {
		if err := c.life(); err != nil {
			c.s.trace.logf(c.name, "%v", err)
		}
		c.s.pause(time.Duration(c.rand.Int64N(int64(2 * time.Second))))
	}
}

// life runs one process: it opens a volume, uses it for a while, and closes it or dies.
func (c *clientHost) life() error {
	p, err := c.begin()
	if err != nil {
		return err
	}
	defer p.end()
	u, err := p.open(c.s.chooseVolume(c.rand).path, openTimeout, blockstore.OpenOptions{RoomWait: time.Duration(c.rand.IntN(2)) * roomWait})
	if err != nil {
		return err
	}
	lifetime := time.NewTimer(time.Second + time.Duration(c.rand.Int64N(int64(maxLife))))
	defer lifetime.Stop()
	var workers sync.WaitGroup
	depth, request := 1+c.rand.IntN(maxDepth), u.request
	if c.rand.IntN(5) == 0 {
		depth, request = 1, u.log
	}
	for range depth {
		r := rand.New(rand.NewPCG(c.rand.Uint64(), 1))
		workers.Go(func() { u.work(r, request) })
	}
	select {
	case <-lifetime.C:
	case <-p.done:
	case <-c.s.stopped:
	}
	close(u.stop)
	if c.rand.IntN(3) == 0 || c.s.options.Abandoned && c.s.stopping() {
		p.kill()
	}
	select {
	case <-p.done:
	default:
		c.s.trace.logf(c.name, "closes volume %d: %v", u.v.number, u.dev.Close())
	}
	p.end()
	workers.Wait()
	return nil
}

// user is a client process with an open volume.
type user struct {
	p    *process
	v    *volume
	dev  block.Device
	stop chan struct{}

	number int         // unique among all users: a flush covers only writes since the volume was opened
	over   atomic.Bool // the device cannot be used any more

	successes atomic.Int64 // requests without an error
}

func (u *user) work(r *rand.Rand, request func(*rand.Rand)) {
	for {
		t := time.NewTimer(time.Duration(r.ExpFloat64() * float64(usualIdle)))
		select {
		case <-u.stop:
			t.Stop()
			return
		case <-t.C:
		}
		for range 1 + r.IntN(3) {
			request(r)
		}
	}
}

// log writes as a database writes its log: most writes are followed by a flush.
func (u *user) log(r *rand.Rand) {
	for range 1 + r.IntN(12) {
		u.write(r, false)
		u.flush()
	}
	if r.IntN(4) == 0 {
		u.request(r)
	}
}

// request sends one request of the workload.
func (u *user) request(r *rand.Rand) {
	switch n := r.IntN(100); {
	case n < 40:
		first, count := place(r, u.dev.Size())
		for range u.p.readsInARow() {
			u.read(first, count)
		}
	case n < 65:
		u.write(r, r.IntN(12) == 0)
	case n < 70:
		u.writeBatch(r)
	case n < 78:
		u.putAtomic(r)
	case n < 84:
		u.zero(r)
	case n < 97:
		u.flush()
	default:
		u.grow(r)
	}
}

// hot lists the blocks of each chunk that are used, some of them neighbours. As there are few,
// requests often overlap.
var hot = []int64{0, 1, 2, 3, 97, 98, 255}

// place chooses a range of sectors in the hot blocks.
func place(r *rand.Rand, size int64) (first, count int64) {
	chunk := r.Int64N(size / chunkSize)
	at := r.IntN(len(hot))
	first = chunk*chunkSectors + hot[at]*blockSectors
	blocks := int64(1)
	for at+int(blocks) < len(hot) && hot[at+int(blocks)] == hot[at]+blocks && r.IntN(2) == 0 {
		blocks++
	}
	count = blocks * blockSectors
	if r.IntN(3) == 0 { // not whole blocks
		skip := r.Int64N(blockSectors)
		first, count = first+skip, max(1, count-skip-r.Int64N(blockSectors))
	}
	return first, count
}

func (u *user) op(k kind, first, count int64) *op {
	return &op{kind: k, client: u.p.host.number, user: u.number, volume: u.v.number, first: first, count: count}
}

// do sends a request and reports whether it succeeded. It may fail only for a reason that the run
// has given.
func (u *user) do(r *block.Request) bool {
	blocktest.Do(u.dev, r)
	return u.done(r)
}

func (u *user) done(r *block.Request) bool {
	switch {
	case r.Err == nil:
		u.successes.Add(1)
		return true
	case errors.Is(r.Err, block.ErrLostLease), errors.Is(r.Err, block.ErrClosed):
		u.over.Store(true)
	case errors.Is(r.Err, block.ErrLostWrites):
	case errors.Is(r.Err, block.ErrLostData):
		if !u.p.host.s.losses.isGone(u.v.path) {
			u.p.host.s.wrong("%s: %v of volume %d at %d: %v", u.p.host.name, r.Op, u.v.number, r.Offset, r.Err)
		}
	case errors.Is(r.Err, block.ErrCorrupt) && u.ruined():
	default:
		u.p.host.s.failed(u.p.host.name, "%v of volume %d at %d: %v", r.Op, u.v.number, r.Offset, r.Err)
	}
	return false
}

// ruined reports whether a chunk of the volume has no good replica left, because the others were
// dropped while one was damaged without anybody knowing. Then an error is correct.
func (u *user) ruined() bool {
	return u.p.host.s.mayShowDamage(u.v.path)
}

func (u *user) read(first, count int64) {
	h := u.p.host.s.history
	o := u.op(read, first, count)
	r := blocktest.Read(first*block.SectorSize, count*block.SectorSize)
	h.begin(o)
	if !u.do(r) {
		return
	}
	ids, err := readSectors(r.Data, first)
	if err != nil {
		if !u.p.host.s.losses.mayShowDamage(u.v.path) {
			u.p.host.s.wrong("volume %d: %v", u.v.number, err)
		}
		return
	}
	o.ids = ids
	h.end(o)
}

func (u *user) write(r *rand.Rand, durable bool) {
	first, count := place(r, u.dev.Size())
	if !durable && r.IntN(8) == 0 {
		u.putValue(recurringValues[r.IntN(len(recurringValues))], first, count)
		return
	}
	u.put(first, count, durable)
}

// put writes a new value.
func (u *user) put(first, count int64, durable bool) {
	o, req := u.begin(first, count, durable)
	if u.do(req) {
		u.p.host.s.history.end(o)
	}
}

// begin prepares the write of a value, by default a new one.
func (u *user) begin(first, count int64, durable bool, value ...uint64) (*op, *block.Request) {
	o := u.op(write, first, count)
	o.durable, o.ids = durable, value
	u.p.host.s.history.begin(o)
	data := make([]byte, count*block.SectorSize)
	fillSectors(data, o.ids[0], first)
	req := blocktest.Write(first*block.SectorSize, data)
	if durable {
		req.Flags = block.FUA
	}
	return o, req
}

// writeBatch writes the first blocks of a chunk together, with a request for each, like a program
// that writes a file.
func (u *user) writeBatch(r *rand.Rand) {
	first := r.Int64N(u.dev.Size()/chunkSize) * chunkSectors
	ops, reqs := make([]*op, 2+r.IntN(3)), []*block.Request{}
	for i := range ops {
		o, req := u.begin(first+int64(i)*blockSectors, blockSectors, false)
		ops[i], reqs = o, append(reqs, req)
	}
	blocktest.Do(u.dev, reqs...)
	for i, req := range reqs {
		if u.done(req) {
			u.p.host.s.history.end(ops[i])
		}
	}
}

func (u *user) zero(r *rand.Rand) {
	first, count := place(r, u.dev.Size())
	how := block.WriteZeroes
	if r.IntN(2) == 0 {
		how = block.Discard
	}
	u.clear(how, first, count)
}

func (u *user) clear(how block.Op, first, count int64) {
	h := u.p.host.s.history
	o := u.op(write, first, count)
	o.ids = []uint64{0}
	h.begin(o)
	if u.do(blocktest.Zero(how, first*block.SectorSize, count*block.SectorSize)) {
		h.end(o)
	}
}

func (u *user) flush() {
	h := u.p.host.s.history
	o := u.op(flush, 0, 0)
	h.begin(o)
	r := &block.Request{Op: block.Flush}
	switch {
	case u.do(r):
		h.end(o)
	case errors.Is(r.Err, block.ErrLostWrites) && !h.endTold(o):
		u.p.host.s.wrong("%s: a flush of volume %d fails, though no power was lost: %v", u.p.host.name, u.v.number, r.Err)
	}
}

const maxSize = 5 * chunkSize

// grow enlarges the volume by a chunk.
func (u *user) grow(r *rand.Rand) {
	size := u.dev.Size() + chunkSize
	if size > maxSize || r.IntN(4) > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	err := u.p.store.Resize(ctx, u.v.path, size)
	u.p.host.s.trace.logf(u.p.host.name, "resizes volume %d to %d: %v", u.v.number, size, err)
}

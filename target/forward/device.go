package forward

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// closeTimeout is how long Close waits for its flush.
const closeTimeout = 10 * time.Second

// device is a volume that was opened while another front end held its lease.
type device struct {
	node     *Node
	path     string
	opt      blockstore.OpenOptions // with the file and the revision of the attachments
	readOnly bool
	log      *slog.Logger
	size     atomic.Int64
	clients  clients
	contact  contact

	local atomic.Pointer[held] // set once, when this node has the lease
	plain atomic.Bool          // requests go to local without further checks

	wake  chan struct{} // the queue has requests
	ready chan struct{} // closed at the first welcome
	ended chan struct{} // closed when it has the lease or has failed
	cause error         // why it has failed; set before ended is closed
	stop  context.CancelFunc

	lossWatchers, wantWatchers block.Watchers

	mu          sync.Mutex
	queue       []*block.Request // not sent in the current session
	err         error            // every request fails with it
	welcomed    bool
	atomicity   block.Atomicity
	resumes     bool   // its users have written, here or through another front end
	inherits    bool   // a user has come from another front end, and may have missed any loss
	unannounced names  // replaced connections that no holder has confirmed
	losses      uint64 // of the file, as far as it knows
	lossUntold  bool   // the next flush fails
}

// forward returns a device that connects in the background.
func (n *Node) forward(path string, opt blockstore.OpenOptions, route *metapb.Route) *device {
	opt.File, opt.Since = route.File.Id, new(route.File.Sharing.GetRevision())
	d := &device{node: n, path: path, opt: opt, readOnly: n.isReadOnly(route.File), log: n.cfg.Logger.With("volume", path),
		losses: route.File.Losses, wake: make(chan struct{}, 1), ready: make(chan struct{}), ended: make(chan struct{})}
	d.learn(route.File)
	ctx, stop := context.WithCancel(n.ctx)
	d.stop = stop
	n.routes.started.Do(func() { n.start(func() { n.routes.run(n.ctx) }) })
	n.start(func() { d.follow(ctx, route) })
	return d
}

// Forwarding implements Device.
func (d *device) Forwarding() bool { return d.local.Load() == nil }

// UsedElsewhere implements Device.
func (d *device) UsedElsewhere() bool { return d.Forwarding() || d.local.Load().UsedElsewhere() }

// ReadOnly implements Device.
func (d *device) ReadOnly() bool { return d.readOnly }

// Size implements block.Device.
func (d *device) Size() int64 {
	if h := d.local.Load(); h != nil {
		return h.Size()
	}
	return d.size.Load()
}

// Grow is blockstore.Volume.Grow.
func (d *device) Grow(size int64) {
	d.mu.Lock()
	d.size.Store(max(size, d.size.Load()))
	d.mu.Unlock()
	if h := d.local.Load(); h != nil {
		h.Grow(size)
	}
}

// Submit implements block.Device.
func (d *device) Submit(batch []*block.Request) {
	if d.plain.Load() && d.clients.doubted.Load() == 0 {
		d.local.Load().Submit(batch)
		return
	}
	d.submitChecked(batch)
}

func (d *device) submitChecked(batch []*block.Request) {
	var done, local []*block.Request
	d.mu.Lock()
	h := d.local.Load()
	for _, r := range batch {
		switch r.Err = d.check(r); {
		case r.Err != nil, h == nil && r.Length == 0 && r.Op != block.Flush:
			done = append(done, r)
		case h != nil:
			local = append(local, r)
		default:
			d.queue = append(d.queue, r)
		}
	}
	d.mu.Unlock()
	retry.Wake(d.wake)
	block.CompleteAll(done)
	if len(local) > 0 {
		h.Submit(local)
	}
}

// check returns the error of a request that is not sent. d.mu is held.
func (d *device) check(r *block.Request) error {
	switch {
	case d.err != nil:
		return d.err
	case r.Op == block.Flush:
		return d.takeLoss()
	case r.Op == opExtents:
		return nil
	case !d.Forwarding() && d.isAbandoned(r):
		return block.ErrAbandoned
	}
	d.resumes = d.resumes || r.Op != block.Read
	return block.Check(r, d.Size())
}

// opExtents is the operation of a request whose Owner is a *query.
const opExtents block.Op = 255

// query is a call of Extents.
type query struct {
	limit   int
	extents []block.Extent
}

// waiter is the completer of one request that a goroutine waits for.
type waiter chan struct{}

// Complete implements block.Completer.
func (w waiter) Complete([]*block.Request) { close(w) }

func (d *device) do(ctx context.Context, r *block.Request) error {
	done := make(waiter)
	r.Done = done
	d.Submit([]*block.Request{r})
	select {
	case <-done:
		return r.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Extents implements block.Device.
func (d *device) Extents(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
	if length <= 0 || limit < 1 {
		return nil, fmt.Errorf("cannot get the extents of %d bytes at offset %d: %w", length, offset, block.ErrRange)
	}
	if d.Forwarding() {
		q := &query{limit: min(limit, maxExtents)}
		err := d.do(ctx, &block.Request{Op: opExtents, Offset: offset, Length: length, Owner: q})
		if err == nil {
			return q.extents, nil
		}
		if d.Forwarding() { // otherwise the volume has refused the unknown operation
			return nil, err
		}
	}
	return d.local.Load().Extents(ctx, offset, length, limit)
}

// Close implements block.Device.
func (d *device) Close() (err error) {
	d.mu.Lock()
	unflushed := d.resumes && d.err == nil && d.Forwarding()
	d.mu.Unlock()
	if unflushed {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		err = d.do(ctx, &block.Request{Op: block.Flush})
	}
	d.stop()
	<-d.ended
	if h := d.local.Load(); h != nil {
		return errors.Join(err, h.Close())
	}
	return err
}

// AtomicWrites implements block.AtomicWriter.
func (d *device) AtomicWrites() block.Atomicity {
	if h := d.local.Load(); h != nil {
		return h.AtomicWrites()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.atomicity
}

// Lease is blockstore.Volume.Lease. The epoch is 0 while the device forwards.
func (d *device) Lease() (file, epoch uint64, client [16]byte) {
	if h := d.local.Load(); h != nil {
		return h.Lease()
	}
	return d.opt.File, 0, client
}

// OnWanted is blockstore.Volume.OnWanted.
func (d *device) OnWanted(f func()) (stop func()) { return d.wantWatchers.Add(f) }

package forward

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// pollInterval is how often a node has its routes confirmed. A device without a session asks for
	// the lease that often too, but begins at firstPoll.
	pollInterval = 500 * time.Millisecond
	firstPoll    = 2 * time.Millisecond
	// openTimeout limits one attempt to get the lease, with the loading of the chunk map.
	openTimeout = 12 * time.Second
	// closeGrace is how long an attempt continues after Close. An interrupted one may leave a lease
	// that others have to wait for.
	closeGrace = time.Second
)

// follow keeps a session with the current holder until the device has the lease or has failed.
func (d *device) follow(ctx context.Context, route *metapb.Route) {
	defer close(d.ended)
	v, err := d.awaitLease(ctx, route)
	if err != nil {
		d.fail(err)
		return
	}
	d.log.Info("took the lease over from another front end")
	d.becomeLocal(d.node.hold(v, &d.clients))
}

// awaitLease forwards until it returns. No session is left then.
func (d *device) awaitLease(ctx context.Context, route *metapb.Route) (*blockstore.Volume, error) {
	var l *link
	defer func() { l.end() }()
	for backoff := retry.NewBackoff(firstPoll, pollInterval); ; {
		if route != nil && !l.serves(route) {
			l.end()
			l = d.connect(ctx, route)
		}
		if l != nil && route != nil {
			l.latest.Store(route)
		}
		if l.await(ctx, backoff.NextBackOff()) {
			backoff.Reset()
		}
		if ctx.Err() != nil {
			return nil, block.ErrClosed
		}
		asked := time.Now()
		v, err := d.open(ctx)
		switch route = blockstore.RouteOf(err); {
		case err == nil:
			return v, nil
		case route != nil:
			d.learn(route.File)
			d.contact.confirm(route.File.Epoch, asked)
		case errors.Is(err, block.ErrDetached), status.Code(err) == codes.NotFound:
			return nil, err
		default:
			d.log.Warn("cannot ask for the lease", "error", err)
		}
	}
}

func (d *device) open(ctx context.Context) (*blockstore.Volume, error) {
	attempt, cancel := context.WithTimeout(context.WithoutCancel(ctx), openTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(closeGrace, cancel) })()
	v, err := d.node.cfg.Client.Open(attempt, d.path, d.opt)
	if err != nil {
		return nil, err
	}
	if err := d.refresh(); err != nil {
		return nil, errors.Join(err, v.Close())
	}
	return v, nil
}

// becomeLocal sends the queued requests, and all later ones, to the volume itself.
func (d *device) becomeLocal(h *held) {
	d.learn(h.Info())
	h.OnLoss(d.lossWatchers.Tell)
	h.OnWanted(d.wantWatchers.Tell)
	d.doubtClients(d.contact.resume(h.Info().Epoch))
	d.mu.Lock()
	if !d.clients.knows(d.unannounced) {
		d.resumes, d.inherits = true, true
	}
	if d.resumes { // before any flush can reach the volume
		h.ResumedSince(d.knownLosses())
	}
	queue := d.queue
	d.queue = nil
	d.local.Store(h)
	d.plain.Store(!d.lossUntold)
	d.mu.Unlock()
	h.Grow(d.size.Load())
	d.submitChecked(queue)
}

// fail ends the device. To its users, a detachment or a deletion is the loss of a lease.
func (d *device) fail(cause error) {
	d.cause = cause
	err := cause
	if !errors.Is(cause, block.ErrClosed) {
		d.log.Error("forwarding has ended", "reason", status.Convert(cause).Message())
		err = fmt.Errorf("%s: %w", d.path, block.ErrLostLease)
	}
	d.mu.Lock()
	queue := d.queue
	d.queue, d.err = nil, err
	d.mu.Unlock()
	d.Submit(queue)
}

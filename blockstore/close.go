package blockstore

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// Close implements block.Device. It completes the requests in flight, flushes, marks every chunk
// clean and gives the lease back. If that takes too long, requests still waiting fail, and Close
// returns ErrUnclean: the next holder has to compare the replicas.
func (v *Volume) Close() error {
	v.closing.Lock()
	defer v.closing.Unlock()
	if !v.ended {
		v.ended, v.closeErr = true, v.close()
	}
	return v.closeErr
}

// CloseUnchanged is Close for a user that has changed neither the file's length nor anything below
// it. A client that has lost the lease before can then still resume (OpenOptions.Resumes).
func (v *Volume) CloseUnchanged() error {
	v.mayChange.Store(false)
	return v.Close()
}

// Abandon is Close that waits for neither requests nor flushes, and ends the waits of a Close in
// progress. Unflushed writes are then as safe as after a crash of this client.
func (v *Volume) Abandon() error {
	v.hurry()
	return v.Close()
}

func (v *Volume) close() error {
	v.closed.Store(true)
	retry.Wake(v.throttle.wake)
	v.spaceWaits.retryNow()
	ctx, cancel := context.WithTimeout(v.patience, closeTimeout)
	clean := v.drain(ctx)
	cancel()
	v.awaitDrops()
	var err error
	if clean {
		ctx, cancel = context.WithTimeout(v.patience, slowDeadline) // disks may have much left to write
		defer cancel()
		err = v.flusher.flushVerified(ctx) // a loss stays on record, for a user that resumes with the next holder
		clean = exceptLoss(err) == nil && v.cleanAll(ctx)
	}
	v.shut.Store(true)
	v.filler.cancel()
	for !v.drain(v.shortly()) { // calls in flight end by their deadline
		v.failWaiting(block.ErrClosed)
	}
	v.cancel()
	v.wg.Wait()
	v.packs.forgetAll()
	v.leaveParent()
	if v.lease.refused.Load() {
		v.abandonLease()
	} else if !v.lease.lost.Load() && !v.releaseLease(context.Background(), clean) {
		clean = false
	}
	lost := v.lease.lost.Load()
	v.detachCache(clean && !lost && err == nil)
	v.c.unregister(v)
	v.log.Info("volume closed", "clean", clean)
	switch {
	case lost:
		return v.named(block.ErrLostLease)
	case !clean:
		return v.named(errors.Join(ErrUnclean, err))
	}
	return err // writes are lost
}

// shortly returns a context that ends after a short time.
func (v *Volume) shortly() context.Context {
	ctx, cancel := context.WithTimeout(v.ctx, lastBackoff)
	context.AfterFunc(ctx, cancel)
	return ctx
}

// drain waits until no request is in flight.
func (v *Volume) drain(ctx context.Context) bool {
	for v.inflight.Load() != 0 {
		if v.lease.lost.Load() {
			v.failWaiting(block.ErrLostLease)
		}
		t := time.NewTimer(lastBackoff) // the loss of the lease does not end this wait
		select {
		case <-v.drained:
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return v.inflight.Load() == 0
		}
		t.Stop()
	}
	return true
}

// waiter lets a goroutine wait for a request of the volume's own.
type waiter chan struct{}

// Complete implements block.Completer.
func (w waiter) Complete(batch []*block.Request) {
	for range batch {
		w <- struct{}{}
	}
}

// do runs a request of the client's own. It works on a volume that is being closed, too.
func (v *Volume) do(ctx context.Context, r *block.Request) error {
	w := make(waiter, 1)
	r.Flags, r.Done = r.Flags|internal, w
	v.inflight.Add(1)
	v.submit([]*block.Request{r})
	select {
	case <-w:
		return r.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// flushOwn flushes for the client itself. What was lost before is not its concern.
func (v *Volume) flushOwn(ctx context.Context) error {
	return exceptLoss(v.flusher.flushVerified(ctx))
}

// cleanAll marks every chunk clean. It fetches their maps first, because servers ignore a mark
// under an outdated version. If that fails, such chunks only stay in the activity log.
func (v *Volume) cleanAll(ctx context.Context) bool {
	var open []uint32
	for _, ch := range v.unclean.list() {
		open = append(open, ch.index)
	}
	_ = v.fetchMaps(ctx, open)
	for !v.cleanIdle(true) {
		if ctx.Err() != nil || v.lease.lost.Load() {
			return false
		}
		v.sleep(firstBackoff)
	}
	return true
}

// releaseLease gives the lease back. If the metadata servers say that the volume has none any more,
// as the file was removed or another client has taken the lease, the volume has lost it.
func (v *Volume) releaseLease(ctx context.Context, clean bool) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rpcTimeout) // it outlasts an election
	defer cancel()
	v.lease.given.Store(true)
	_, err := v.c.meta.CloseFile(ctx, &metapb.CloseFileRequest{Client: v.c.me, File: v.file, Epoch: v.epoch, Clean: clean, Unchanged: !v.mayChange.Load()})
	switch status.Code(err) {
	case codes.OK:
		return true
	case codes.NotFound, codes.FailedPrecondition:
		v.loseLease(status.Convert(err).Message())
	default:
		v.log.Warn("cannot release the lease", "error", err)
	}
	return false
}

// abandonLease gives back a lease whose renewal was refused, so that the next holder need not wait
// for it to expire. The request names the epoch, and so cannot affect a later holder.
func (v *Volume) abandonLease() {
	ctx, cancel := context.WithTimeout(context.Background(), renewTimeout)
	defer cancel()
	_, _ = v.c.meta.CloseFile(ctx, &metapb.CloseFileRequest{Client: v.c.me, File: v.file, Epoch: v.epoch}) // otherwise the lease expires
}

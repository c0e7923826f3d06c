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
	"pstorage/meta/rules"
)

// Limits of a hold before the metadata servers are told that no write is in flight. After that only
// they can end it.
const (
	prepareLimit = 3 * time.Second // until all chunks are reconciled; writes go on
	quiesceLimit = 4 * time.Second // with writes held back, until nothing is in flight
	holdTimeout  = 10 * time.Second
)

var (
	errNotQuiesced  = errors.New("timed out waiting for in-flight writes or for chunks to be reconciled")
	errHoldRefused  = errors.New("this client no longer holds the volume's lease")
	errVolumeClosed = errors.New("the volume is being closed")
)

// snapshotHold holds one volume's writes back for a snapshot.
type snapshotHold struct {
	v          *Volume
	request    []byte // identifies the snapshot to the metadata servers
	flushLater bool   // the flush may follow after the pause
}

// holdForSnapshot carries out the leader's order to hold the volume for a snapshot.
func (v *Volume) holdForSnapshot(request []byte, flushLater bool) {
	hold := &snapshotHold{v, request, flushLater}
	switch taken, err := hold.run(); {
	case err != nil && v.closed.Load():
		// The snapshot may well exist: an import closes its volume as soon as it learns that, which
		// can be before this hold has its answer. If it does not, its requester gets the error.
		v.log.Info("the volume was closed during a snapshot")
	case err != nil:
		v.log.Warn("cannot pause writes for a snapshot", "error", err)
	default:
		v.log.Info("writes were paused for a snapshot", "taken", taken, "layer", v.layer.Load())
	}
}

// run holds writes back until the metadata servers have answered, and then lets them go on in the
// layer that the answer names. Then it flushes the snapshot's data, if that was not done before.
func (h *snapshotHold) run() (taken bool, err error) {
	v := h.v
	before := v.layer.Load()
	if taken, err = h.holdWrites(); err != nil {
		return false, err
	}
	if layer := v.layer.Load(); h.flushLater && layer > before {
		return taken, h.confirmFlushed(layer)
	}
	return taken, nil
}

// holdWrites holds writes back until the metadata servers have answered.
func (h *snapshotHold) holdWrites() (taken bool, err error) {
	v := h.v
	ctx, cancel := context.WithTimeout(v.ctx, prepareLimit)
	defer cancel()
	if err := h.prepare(ctx); err != nil {
		return false, err
	}
	v.gate.shut(v.c.now())
	defer v.releaseWrites()
	if err := h.quiesce(); err != nil {
		return false, err
	}
	rep, err := h.awaitAnswer()
	if err != nil {
		return false, err
	}
	v.switchLayer(rep.Layers)
	return rep.Taken, nil
}

// prepare waits until all chunks are fenced and reconciled (R5). Unless the flush comes later, it
// also flushes. Writes go on meanwhile, which keeps the pause short.
func (h *snapshotHold) prepare(ctx context.Context) error {
	v := h.v
	for !v.reconciled.Load() || v.needsReconcile() {
		if err := h.check(ctx); err != nil {
			return err
		}
		v.wakeRepair()
		v.sleep(pollLinks)
	}
	if h.flushLater {
		return nil
	}
	return h.flush(ctx)
}

// quiesce waits, with the gate shut, until no write is in flight and all replicas are equal. Unless
// the flush comes later, it also flushes.
func (h *snapshotHold) quiesce() error {
	v := h.v
	ctx, cancel := context.WithTimeout(v.ctx, quiesceLimit)
	defer cancel()
	if !v.opt.leftOut.Has(rules.R11wait) {
		if err := v.awaitQuiesced(ctx); err != nil {
			return err
		}
	}
	v.spaceWaits.reconcile()
	for v.needsReconcile() { // a write has failed or found no space, and some replicas have it
		if err := h.check(ctx); err != nil {
			return err
		}
		v.sleep(firstBackoff)
	}
	if h.flushLater {
		return h.check(ctx)
	}
	return h.flush(ctx)
}

// confirmFlushed flushes the layers below this one, and tells the metadata servers. These then show
// the snapshots that the layers belong to (R11flush). If writes were lost meanwhile, they give the
// snapshots up (R11loss). confirmFlushed repeats this until it succeeds, or the lease or the volume
// ends, and with it the snapshots.
func (h *snapshotHold) confirmFlushed(layer uint32) error {
	v := h.v
	for backoff := retry.NewBackoff(firstBackoff, lastBackoff); ; {
		err := h.flush(v.ctx)
		if err == nil {
			err = h.reportFlushed(layer)
		}
		switch code := status.Code(err); {
		case err == nil:
			return nil
		case v.ctx.Err() != nil || v.closed.Load():
			return errVolumeClosed
		case v.lease.lost.Load():
			return block.ErrLostLease
		case code == codes.FailedPrecondition, code == codes.NotFound:
			return err
		}
		v.warner.warn(v.log, "snapshot not yet flushed", "error", err)
		v.sleep(backoff.NextBackOff())
	}
}

func (h *snapshotHold) reportFlushed(layer uint32) error {
	v := h.v
	ctx, cancel := context.WithTimeout(v.ctx, holdTimeout)
	defer cancel()
	_, err := v.c.meta.SnapshotFlushed(ctx, &metapb.SnapshotFlushedRequest{Client: v.c.me, File: v.file, Epoch: v.epoch, Layer: layer})
	return err
}

func (h *snapshotHold) check(ctx context.Context) error {
	v := h.v
	switch {
	case v.closed.Load():
		return errVolumeClosed
	case v.lease.lost.Load():
		return block.ErrLostLease
	case ctx.Err() != nil:
		return errNotQuiesced
	}
	return nil
}

// needsReconcile reports whether a chunk has to be reconciled.
func (v *Volume) needsReconcile() bool {
	for _, ch := range v.chunksInRepair() {
		ch.mu.Lock()
		yes := ch.needs&needReconcile != 0
		ch.mu.Unlock()
		if yes {
			return true
		}
	}
	return false
}

// flush flushes for the snapshot (R11flush). Lost writes do not make it fail: users learn of them
// with their own next flush, and a snapshot of the remaining data can still be taken.
func (h *snapshotHold) flush(ctx context.Context) error {
	v := h.v
	if v.opt.leftOut.Has(rules.R11flush) {
		return nil
	}
	if err := v.flushOwn(ctx); err != nil {
		return err
	}
	return h.check(ctx)
}

// awaitAnswer tells the metadata servers that no write is in flight, and repeats this until one of
// them says whether the snapshot was taken. Only that answer, or the loss of the lease, ends the
// hold, since the snapshot may have been taken already.
func (h *snapshotHold) awaitAnswer() (*metapb.HoldReply, error) {
	v := h.v
	for backoff := retry.NewBackoff(firstBackoff, lastBackoff); ; {
		ctx, cancel := context.WithTimeout(v.ctx, holdTimeout)
		rep, err := v.c.meta.Hold(ctx, &metapb.HoldRequest{Client: v.c.me, Request: h.request,
			File: v.file, Epoch: v.epoch, Late: h.flushLater, Length: v.notedLength()})
		cancel()
		switch code := status.Code(err); {
		case v.ctx.Err() != nil:
			return nil, errVolumeClosed
		case v.lease.lost.Load():
			return nil, block.ErrLostLease
		case err == nil && len(rep.Layers) > 0:
			return rep, nil
		case code == codes.FailedPrecondition, code == codes.NotFound:
			v.loseLease("a snapshot was in progress: " + status.Convert(err).Message())
			return nil, errHoldRefused
		}
		v.warner.warn(v.log, "writes are paused until the metadata servers respond", "error", err)
		v.sleep(backoff.NextBackOff())
	}
}

// switchLayer directs writes to the last of the layers. If several requests hold the volume
// together, each may bring a new layer.
func (v *Volume) switchLayer(layers []uint32) {
	v.gate.layerMu.Lock()
	defer v.gate.layerMu.Unlock()
	layer := layers[len(layers)-1]
	if layer <= v.layer.Load() {
		return
	}
	if v.hasWritesInFlight() && !v.opt.leftOut.Has(rules.R11wait) {
		v.loseLease("a new layer was started while writes were in flight")
		return
	}
	v.layer.Store(layer)
	v.metrics.snapshots.Add(1)
}

// releaseWrites lets writes go on, unless another snapshot holds them back.
func (v *Volume) releaseWrites() {
	waited, since, opened := v.gate.open()
	if !opened {
		return
	}
	v.metrics.pauses.observe(v.c.now() - since)
	if len(waited) > 0 {
		v.submit(waited)
	}
}

// assertLayer gives up the volume if a write was applied in another layer than the volume's, as it
// would change a snapshot that was taken before. ch.mu is held.
func (v *Volume) assertLayer(f *fragment) {
	if f.calls[0].Layer != v.layer.Load() && !v.opt.leftOut.Has(rules.R11wait) {
		v.loseLease("a write was sent to a frozen layer")
	}
}

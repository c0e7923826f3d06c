package blockstore

import (
	"context"
	"sync"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// maxClaim is the most space that background writes ask for at a time. Claims double up to it,
	// so that many small files do not claim much more than they take.
	maxClaim = 32 << 20
	// busyClaimInterval is the pause while other work in flight has claimed the space, and
	// pausedClaimInterval that while only the headroom is left.
	busyClaimInterval   = 250 * time.Millisecond
	pausedClaimInterval = time.Second
)

// spaceClaim holds back writes that no client waits for, while only the headroom for clients is
// left in the cluster.
type spaceClaim struct {
	v *Volume

	mu     sync.Mutex
	credit int64 // granted bytes that are not written yet
	last   int64 // size of the last claim
}

// await returns when n bytes may be written. It calls waiting before each pause, and ends with its
// error. paused is false if the pause is only for other work in flight.
func (s *spaceClaim) await(ctx context.Context, n int64, waiting func(paused bool) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.credit <= 0 {
		grant := s.ask(max(n, min(2*s.last, maxClaim)))
		if s.credit += int64(grant.Bytes); grant.Bytes > 0 {
			continue
		}
		if err := waiting(grant.Paused); err != nil {
			return err
		}
		interval := busyClaimInterval
		if grant.Paused {
			interval = pausedClaimInterval
		}
		if err := retry.Sleep(ctx, interval); err != nil {
			return err
		}
	}
	s.credit -= n
	return nil
}

// ask grants the bytes itself if the leader is older or does not answer. The writes then meet any
// real obstacle themselves.
func (s *spaceClaim) ask(bytes int64) *metapb.SpaceGrant {
	v := s.v
	ctx, cancel := context.WithTimeout(v.ctx, rpcTimeout)
	defer cancel()
	s.last = bytes
	reply, err := v.c.meta.Space(ctx, &metapb.SpaceRequest{Claim: &metapb.SpaceClaim{Client: v.c.me, File: v.file, Epoch: v.epoch, Bytes: uint64(bytes)}})
	if err != nil || reply.Grant == nil {
		return &metapb.SpaceGrant{Bytes: maxClaim}
	}
	return reply.Grant
}

// Background returns the volume as a device for bulk writes that no client waits for. Its Submit
// blocks while the cluster keeps its remaining space for clients. Meanwhile it calls paused every
// second, with the length of the pause. The writes fail if that returns an error, or if ctx ends.
func (v *Volume) Background(ctx context.Context, paused func(time.Duration) error) block.Device {
	ctx, giveUp := context.WithCancelCause(ctx)
	return &backgroundDevice{Device: v, ctx: ctx, giveUp: giveUp, paused: paused, claim: spaceClaim{v: v}}
}

type backgroundDevice struct {
	block.Device
	ctx    context.Context
	giveUp context.CancelCauseFunc // so that the following writes do not wait again
	paused func(time.Duration) error
	claim  spaceClaim
}

// Submit implements block.Device.
func (d *backgroundDevice) Submit(batch []*block.Request) {
	var n int64
	for _, r := range batch {
		if r.Op == block.Write {
			n += r.Length
		}
	}
	var err error
	if n > 0 {
		began := time.Now()
		err = d.claim.await(d.ctx, n, func(paused bool) error {
			if !paused {
				return nil
			}
			return d.paused(time.Since(began))
		})
	}
	if err == nil {
		d.Device.Submit(batch)
		return
	}
	d.giveUp(err)
	for _, r := range batch {
		r.Err = context.Cause(d.ctx)
	}
	block.CompleteAll(batch)
}

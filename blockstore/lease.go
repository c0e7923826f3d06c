package blockstore

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/activity"
	"pstorage/meta/rules"
)

// lease is this client's right to use a file (R1). It lasts from when the client sent the last
// successful renewal, on a clock that goes on while the machine is suspended (Client.leaseNow).
// When it runs out, all requests wait, as the metadata servers may be away for a while. If a later
// renewal finds that the volume still has the lease with the same epoch, no other client had it
// meanwhile, and the requests go on. They fail only when the metadata servers say that another
// client has the lease.
type lease struct {
	until atomic.Int64  // no I/O is started after this time
	lost  atomic.Bool   // for good
	given atomic.Bool   // being given back: a renewal may find it gone
	why   atomic.Value  // string
	held  time.Duration // how long one renewal lasts, less a margin

	// refused is set when a renewal reports the lease as lost. The volume may still be its holder on
	// record, as after an eviction.
	refused atomic.Bool
	// awaited is set when work waits for the next renewal. The renewal itself may not see the lapse.
	awaited atomic.Bool
}

// grant extends the lease, counted from when the renewal was sent.
func (l *lease) grant(sent int64, leaseMS int64) {
	d := time.Duration(leaseMS) * time.Millisecond
	if d <= 0 {
		d = defaultLease
	}
	l.held = d - d/3
	if until := sent + int64(l.held); until > l.until.Load() {
		l.until.Store(until)
	}
}

// leaseValid reports whether I/O may be started now.
func (v *Volume) leaseValid() bool { return v.leaseValidAt(v.c.leaseNow()) }

func (v *Volume) leaseValidAt(now int64) bool {
	inTime := now < v.lease.until.Load() && (now < v.c.node.limit.Load() || v.opt.leftOut.Has(rules.R1node))
	return inTime && !v.lease.lost.Load() || v.opt.leftOut.Has(rules.R1)
}

// renewSoon makes renewLoop renew all leases now.
func (c *Client) renewSoon() {
	retry.Wake(c.renewNow)
}

// renewLoop renews all leases, once a second.
func (c *Client) renewLoop() {
	retry.Every(c.ctx.Done(), renewInterval, c.renewNow, c.renew)
}

// renew renews all leases with one call, and hears how connections to chunk servers are protected.
func (c *Client) renew() {
	req := &metapb.RenewRequest{Client: c.me, Protection: new(c.guard.Mark()), Regained: c.regained()}
	req.ForwardAddress, _ = c.forwardAddress.Load().(string)
	held := c.held()
	chunks, room := map[*Volume]uint64{}, maxUnreconciled
	for _, v := range held {
		chunks[v] = v.chunks.Load()
		h := &metapb.Held{File: v.file, Epoch: v.epoch, Layer: v.layer.Load(), Waiting: uint32(v.spaceWaits.count())}
		if left := v.unreconciled.Load(); left != nil && len(*left) <= room { // else with a later renewal: the order of volumes differs each time
			h.Unreconciled, room = *left, room-len(*left)
		}
		h.StalledMs, h.Awaited = v.stalled()
		h.Attachments = v.confirmedAttachments()
		v.writeCache.report(h)
		req.Held = append(req.Held, h)
	}
	if len(held) > 0 {
		req.Unreachable = c.unreachable()
	}
	c.describe(req, held)
	// A client that has connections, or accepts them, must know how they are protected.
	if len(req.Held) == 0 && c.guard.Mark() == 0 && req.ForwardAddress == "" && activity.Idle(req.Io) {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, renewTimeout)
	defer cancel()
	c.clock.Look()
	sent := c.leaseNow()
	rep, err := c.meta.Renew(ctx, req)
	if err != nil {
		if c.ctx.Err() == nil && len(held) > 0 {
			c.warner.warn(c.log, "cannot renew leases", "error", err)
		}
		return
	}
	c.follow(rep.Protection)
	for _, info := range rep.Changed {
		if v := held[info.Id]; v != nil && info.Chunks < chunks[v] {
			v.chunksForgotten(chunks[v] - info.Chunks)
			delete(held, info.Id)
		}
	}
	c.renewed(held, sent, rep)
}

// chunksForgotten handles metadata that were recovered (mds-recover) from a state before some of
// the volume's chunks existed. Chunk servers remove the replicas of these chunks after a while,
// with all data. So the client gives up the lease, the volume has to be opened again as the
// metadata describe it, and its users are told that writes are lost.
func (v *Volume) chunksForgotten(chunks uint64) {
	v.log.Error("the metadata servers have lost chunks; the data written to them is lost", "chunks", chunks)
	v.losses.watchers.Tell()
	v.loseLease("the metadata servers have lost chunks of the volume")
}

// held returns the volumes that have leases, by file. If this client has opened a file twice, the
// older volume loses its lease: the metadata servers name only files in their answers, and mean the
// newest epoch.
func (c *Client) held() map[uint64]*Volume {
	held := map[uint64]*Volume{}
	for _, v := range slices.SortedFunc(slices.Values(c.open()), func(a, b *Volume) int { return cmp.Compare(a.epoch, b.epoch) }) {
		if v.epoch == 0 || v.lease.lost.Load() {
			continue
		}
		if older := held[v.file]; older != nil {
			older.loseLease("this client has reopened the volume")
		}
		held[v.file] = v
	}
	return held
}

func (c *Client) renewed(held map[uint64]*Volume, sent int64, rep *metapb.RenewReply) {
	c.copyRate.Store(rep.CopyRate)
	for _, file := range rep.Lost {
		if v := held[file]; v != nil {
			switch {
			case v.lease.given.Load():
			case slices.Contains(rep.Revoked, file):
				v.revoke()
			default:
				v.lease.refused.Store(true)
				v.loseLease("the metadata servers report that this client no longer holds the lease")
			}
			delete(held, file)
		}
	}
	for _, info := range rep.Changed {
		if v := held[info.Id]; v != nil {
			v.Grow(int64(info.Size))
			v.setMinReplicas(info.Effective)
			v.packs.setAttributes(info.Effective)
			v.setLimits(info.Effective)
			v.setWriteCache(info.Effective)
			if rep.RecordsPromises {
				v.writeCache.promise.renewed(v, info.Promise)
			}
			v.hearLosses(info.Losses)
			v.dropCacheBefore(info.DataGeneration)
			v.hearSharing(info)
		}
	}
	for _, v := range held {
		until := v.lease.until.Load()
		c.node.grant(&v.lease, sent, rep.LeaseMs)
		lapsed := c.leaseNow() >= until
		if lapsed {
			v.log.Info("lease renewed after a pause")
		}
		if v.leaseValid() && v.lease.awaited.Swap(false) || lapsed {
			v.resumeRequests()
			v.retryRepairs()
		}
	}
}

// loseLease ends all use of the volume. The repair goroutine fails the requests that wait. Locks
// may be held.
func (v *Volume) loseLease(why string) {
	if v.lease.lost.Swap(true) {
		return
	}
	v.lease.why.Store(why)
	level := slog.LevelError
	if v.opt.brief {
		level = slog.LevelInfo
	}
	v.log.Log(context.Background(), level, "lease lost", "reason", why)
	v.filler.cancel()
	v.retryRepairs()
}

// pauseRequests keeps a batch until the lease is renewed.
func (v *Volume) pauseRequests(batch []*block.Request) {
	v.pausedMu.Lock()
	v.paused = append(v.paused, batch...)
	v.pausedMu.Unlock()
	v.lease.awaited.Store(true)
	if v.leaseValid() || v.lease.lost.Load() { // it was renewed or lost meanwhile
		v.resumeRequests()
	}
}

// resumeRequests starts the requests that waited for the lease.
func (v *Volume) resumeRequests() {
	v.pausedMu.Lock()
	batch := v.paused
	v.paused = nil
	v.pausedMu.Unlock()
	if len(batch) > 0 {
		v.submit(batch)
	}
}

// LeaseLost reports whether the volume has lost its lease for good.
func (v *Volume) LeaseLost() bool { return v.lease.lost.Load() }

// Lease returns what the volume's lease consists of: the file, the epoch that it was opened with,
// and the client's identity. They stay the same when the lease is lost.
func (v *Volume) Lease() (file, epoch uint64, client [16]byte) {
	return v.file, v.epoch, v.c.cfg.Identity.ID
}

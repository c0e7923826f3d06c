package blockstore

import (
	"context"
	"runtime"
	"sync"

	"pstorage/blockstore/cache"
	"pstorage/meta/metapb"
)

// attachCache has the client's read cache serve a volume that is not in use yet.
func (v *Volume) attachCache(ctx context.Context, file *metapb.FileInfo) {
	if v.c.cfg.Cache == nil || v.opt.brief {
		return
	}
	cluster, err := v.c.clusterID(ctx)
	if err != nil {
		v.log.Warn("continuing without the read cache", "error", err)
		return
	}
	v.cached = v.c.cfg.Cache.Attach(cache.ID{Cluster: cluster, File: v.file, Created: file.CreatedUnix}, cache.Lease{Epoch: v.epoch, Losses: file.Losses})
}

// detachCache ends the use of the read cache. clean: the volume was closed without any error.
func (v *Volume) detachCache(clean bool) {
	if v.cached != nil {
		v.cached.Detach(clean)
	}
}

// consultCache shows the read cache a fragment whose range is locked, and reports whether the cache
// serves it. The lock is what keeps the cache true (rule Cache): no read of a range is in progress
// while a write invalidates it, and none begins before that write is done. ch.mu is held.
func (v *Volume) consultCache(ch *chunkState, f *fragment) (hit bool) {
	switch {
	case v.cached == nil || f.consulted:
	case f.write:
		f.consulted = true
		v.cached.Invalidate(v.place(f), int64(f.length))
	case f.kind == kindRead && !f.rangeLocked && ch.needs&stopsReads == 0:
		f.consulted = true
		hit, f.admission = v.cached.Read(f.data, v.place(f), f)
		if !f.aligned() && (ch.version == 0 || v.parent.Load() != nil) { // only a plain volume's chunk servers fill f.buffer
			f.admission = cache.Admission{}
		}
	}
	return hit
}

// cacheReads are the reads that the cache has ended, and that the volume has not finished yet. The
// goroutine that finds nobody at work finishes all that come meanwhile, so that their replies
// leave together.
type cacheReads struct {
	mu    sync.Mutex
	ended []cacheRead
	busy  bool
}

type cacheRead struct {
	f  *fragment
	ok bool
}

// add reports whether the caller has to finish the reads.
func (c *cacheReads) add(r cacheRead) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = append(c.ended, r)
	first := !c.busy
	c.busy = true
	return first
}

// take returns the reads that have ended. If there are none, the caller's work is done.
func (c *cacheReads) take() (ended []cacheRead) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ended, c.ended, c.busy = c.ended, nil, len(c.ended) > 0
	return ended
}

// CacheRead implements cache.Reader.
func (f *fragment) CacheRead(ok bool) {
	v := f.q.v
	if !v.cacheReads.add(cacheRead{f, ok}) {
		return
	}
	if v.inflight.Load() > 1 {
		runtime.Gosched() // other reads may be about to end
	}
	for ended := v.cacheReads.take(); len(ended) > 0; ended = v.cacheReads.take() {
		b := v.newBatch()
		for _, r := range ended {
			v.finishCacheRead(b, r)
		}
		v.finishBatch(b)
	}
}

// finishCacheRead takes the data only if the lease is still valid after they were read: no chunk
// server has checked the epoch, and another client may have written since (R1).
func (v *Volume) finishCacheRead(b *batch, r cacheRead) {
	ch := r.f.ch
	ch.mu.Lock()
	defer ch.mu.Unlock()
	var ready fragmentList
	if r.ok && v.leaseValid() {
		v.finishFragment(b, ch, r.f, &ready)
	} else {
		ready.push(r.f)
	}
	v.issueAll(b, ch, &ready)
}

// fillCache passes what a fragment has read to the cache, if that wants it. The range is still
// locked. ch.mu is held.
func (v *Volume) fillCache(f *fragment) {
	switch {
	case !f.admission.Wanted() || f.err != nil:
	case f.aligned():
		v.cached.Fill(f.admission, f.data, v.place(f))
	default:
		offset, _ := f.blocks()
		v.cached.Fill(f.admission, f.buffer, v.place(f)-int64(f.offset-offset))
	}
}

package blockstore

import (
	"context"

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
	lease := cache.Lease{Epoch: v.epoch, Losses: file.Losses + file.DataGeneration} // both count changes without a write
	v.cached = v.c.cfg.Cache.Attach(cache.ID{Cluster: cluster, File: v.file, Created: file.CreatedUnix}, lease)
	v.cachedAsOf.Store(new(file.DataGeneration))
}

// dropCacheBefore empties the read cache if the volume has changed without a write, as it does when
// diverged blocks are resolved.
func (v *Volume) dropCacheBefore(generation uint64) {
	if known := v.cachedAsOf.Load(); known != nil && *known < generation {
		v.cachedAsOf.Store(new(generation))
		v.cached.Drop()
	}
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
func (v *Volume) consultCache(b *batch, ch *chunkState, f *fragment) (hit bool) {
	switch {
	case v.cached == nil || f.consulted:
	case f.write:
		f.consulted = true
		v.cached.Invalidate(v.place(f), int64(f.length))
	case f.kind == kindRead && !f.rangeLocked && ch.needs&stopsReads == 0:
		f.consulted = true
		var h *cache.Hit
		if h, f.admission = v.cached.Lookup(f.data, v.place(f), f); h != nil {
			b.hits = append(b.hits, h)
			return true
		}
		v.timeCluster(b, f)
		if !f.aligned() && (ch.version == 0 || v.parent.Load() != nil) { // only a plain volume's chunk servers fill f.buffer
			f.admission = cache.Admission{}
		}
	}
	return false
}

// fillCache passes what a fragment has read to the cache, if that wants it. The range is still
// locked. ch.mu is held.
func (v *Volume) fillCache(b *batch, f *fragment) {
	f.timing.end(b.now, f.err == nil)
	switch {
	case !f.admission.Wanted() || f.err != nil:
	case f.aligned():
		v.cached.Fill(f.admission, f.data, v.place(f))
	default:
		offset, _ := f.blocks()
		v.cached.Fill(f.admission, f.buffer, v.place(f)-int64(f.offset-offset))
	}
}

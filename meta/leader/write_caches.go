package leader

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/scrubpb"
)

// writeCaches tracks whether lease holders enforce the attribute write-cache. The zero value is
// empty.
type writeCaches struct {
	mu     sync.Mutex
	byFile map[uint64]cacheReport
}

// cacheReport is the outcome of a holder's last renewal.
type cacheReport struct {
	received     time.Time
	epoch        uint64
	enforced     *uint32 // nil: the holder has not said
	sent         uint32  // the value in the reply
	isLUN        bool    // of a holder that makes no promises, and is assumed to serve only initiators
	promise      uint64
	neverFlushed bool
}

// note records a renewal and its reply, which lists a subsequence of the request's files.
func (c *writeCaches) note(held []*metapb.Held, reply *metapb.RenewReply) {
	renewed := reply.Changed
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byFile == nil {
		c.byFile = map[uint64]cacheReport{}
	}
	for _, h := range held {
		if len(renewed) == 0 || renewed[0].Id != h.File {
			continue
		}
		r := cacheReport{received: time.Now(), epoch: h.Epoch, enforced: h.WriteCache,
			sent: renewed[0].Effective.GetWriteCache(), isLUN: renewed[0].Target != "", neverFlushed: h.NeverFlushed}
		if h.Promise != nil {
			r.isLUN, r.promise = false, *h.Promise
		}
		c.byFile[h.File] = r
		renewed = renewed[1:]
	}
}

// state returns how far the attribute is applied to a file. held: its holder has a live lease. The
// writes that any other holder has cached are not durable until a successor has flushed them.
func (c *writeCaches) state(f *fsm.File, held bool) metapb.FileInfo_CacheState {
	mode := f.Serving.WriteCache
	if mode == metapb.WriteCacheOn || f.Node.Directory || f.Node.Clean {
		return metapb.FileInfo_CACHE_APPLIED
	}
	if !held || yields(f.Node.Holder) {
		if f.Counts.Chunks == 0 || f.Node.Epoch == 0 {
			return metapb.FileInfo_CACHE_APPLIED
		}
		return metapb.FileInfo_CACHE_PENDING
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch r := c.byFile[f.ID]; {
	case r.epoch != f.Node.Epoch:
		return metapb.FileInfo_CACHE_PENDING
	case r.enforced == nil || *r.enforced != mode || r.sent != mode:
		return metapb.FileInfo_CACHE_PENDING
	}
	return metapb.FileInfo_CACHE_APPLIED
}

// writesThrough reports whether the holder has flushed, and acknowledges only durable writes.
func (r cacheReport) writesThrough() bool {
	return r.enforced != nil && *r.enforced == r.sent && metapb.WritesThrough(r.sent, r.isLUN)
}

// mayCache reports whether the file's current holder may acknowledge writes that are not durable.
func (r cacheReport) mayCache(v *fsm.View, file uint64) bool {
	if n := v.Node(file); n.GetHolder() == nil || n.Epoch != r.epoch || yields(n.Holder) {
		return false
	}
	return r.enforced == nil || !metapb.WritesThrough(r.sent, r.isLUN && isServed(v, file, r.epoch))
}

// unrecorded returns the changes that make fsm.LostWrites agree with the reports.
func (c *writeCaches) unrecorded(v *fsm.View) (changes []*scrubpb.LossChange_Lease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, r := range c.byFile {
		through := v.LostWrites().ThroughEpoch(id)
		switch recorded := through == r.epoch; {
		case through != 0 && through < r.epoch && r.mayCache(v, id): // it can write before it has reconciled all chunks
			changes = append(changes, &scrubpb.LossChange_Lease{File: id})
		case recorded == r.writesThrough():
		case recorded:
			changes = append(changes, &scrubpb.LossChange_Lease{File: id})
		case r.sent == metapb.WriteCacheOff && v.Node(id).GetEpoch() == r.epoch, isServed(v, id, r.epoch):
			changes = append(changes, &scrubpb.LossChange_Lease{File: id, Epoch: r.epoch})
		}
	}
	return changes
}

// newPromises returns the promises and retractions that are not committed yet.
func (c *writeCaches) newPromises(v *fsm.View) (changes []*scrubpb.LossChange_Promise) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, r := range c.byFile {
		if r.promise == 0 {
			continue
		}
		if p := (&scrubpb.LossChange_Promise{File: id, Epoch: r.epoch, Number: r.promise}); v.LostWrites().Accepts(p) {
			changes = append(changes, p)
		}
	}
	return changes
}

// isServed reports whether a lease is that of a started target. Other clients cache a LUN's writes.
func isServed(v *fsm.View, file, epoch uint64) bool {
	f, err := v.File(file)
	return err == nil && f.Node.Epoch == epoch && v.CheckLUNStopped(f) != nil
}

// recordWriteCaches commits which holders write through, until the context ends.
func (l *Leader) recordWriteCaches(ctx context.Context) {
	retry.Every(ctx.Done(), RenewEvery, nil, func() {
		change := &scrubpb.LossChange{}
		err := l.View(func(v *fsm.View) error {
			if v.LostChunks().Stored() {
				change.WritesThrough, change.Promises = l.writeCaches.unrecorded(v), l.writeCaches.newPromises(v)
			}
			return nil
		})
		if err == nil && len(change.WritesThrough)+len(change.Promises) > 0 {
			_, _ = l.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_ChangeLosses{ChangeLosses: change}}) // the next turn repeats it
		}
	})
}

// conditions reports the volumes whose acknowledged writes a power failure could lose unexpectedly.
// It also forgets expired reports.
func (c *writeCaches) conditions(v *fsm.View, add func(health.Condition)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byFile, func(_ uint64, r cacheReport) bool { return time.Since(r.received) > LeaseTime })
	for id, r := range c.byFile {
		if !r.neverFlushed {
			continue
		}
		n := v.Node(id)
		if n.GetHolder() == nil || n.Epoch != r.epoch {
			continue
		}
		add(health.Condition{Code: catalog.WritesNotDurable, Kind: health.Volume, Object: strings.TrimPrefix(v.Path(id), "/"),
			What:   "{is|are} at risk of losing acknowledged writes in a power failure, because write-cache is on and the initiators do not flush",
			Advice: `run "pstorage set-attr VOLUME write-cache=off"`})
	}
}

package leader

import (
	"maps"
	"strings"
	"sync"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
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
	enforced     *uint32 // nil: the holder is too old
	sent         uint32  // the value in the reply
	isLUN        bool
	neverFlushed bool
}

// note records a renewal and its reply, which lists a subsequence of the request's files.
func (c *writeCaches) note(held []*metapb.Held, renewed []*metapb.FileInfo) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byFile == nil {
		c.byFile = map[uint64]cacheReport{}
	}
	for _, h := range held {
		if len(renewed) == 0 || renewed[0].Id != h.File {
			continue
		}
		c.byFile[h.File] = cacheReport{received: time.Now(), epoch: h.Epoch, enforced: h.WriteCache,
			sent: renewed[0].Effective.GetWriteCache(), isLUN: renewed[0].Target != "", neverFlushed: h.NeverFlushed}
		renewed = renewed[1:]
	}
}

// state returns how far the holder of a file has applied the attribute.
func (c *writeCaches) state(f *fsm.File) metapb.FileInfo_CacheState {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch r, mode := c.byFile[f.ID], f.Serving.WriteCache; {
	case mode == metapb.WriteCacheOn || yields(f.Node.Holder):
	case r.epoch != f.Node.Epoch:
		return metapb.FileInfo_CACHE_PENDING
	case r.ignores(mode):
		return metapb.FileInfo_CACHE_IGNORED
	case r.enforced != nil && (*r.enforced != mode || r.sent != mode):
		return metapb.FileInfo_CACHE_PENDING
	}
	return metapb.FileInfo_CACHE_APPLIED
}

// ignores reports whether the holder caches writes that must be durable in a mode.
func (r cacheReport) ignores(mode uint32) bool {
	return r.enforced == nil && (mode == metapb.WriteCacheOff || mode == 0 && r.isLUN)
}

// conditions reports the volumes whose acknowledged writes a power failure could lose unexpectedly.
// It also forgets expired reports.
func (c *writeCaches) conditions(v *fsm.View, add func(health.Condition)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byFile, func(_ uint64, r cacheReport) bool { return time.Since(r.received) > LeaseTime })
	for id, r := range c.byFile {
		if !r.neverFlushed && !r.ignores(r.sent) {
			continue
		}
		n := v.Node(id)
		if n.GetHolder() == nil || n.Epoch != r.epoch {
			continue
		}
		found := health.Condition{Code: "writes-not-durable", Severity: health.Warning, Kind: health.Volume, Object: strings.TrimPrefix(v.Path(id), "/"),
			What: "{is|are} at risk of losing acknowledged writes in a power failure, because "}
		if r.neverFlushed {
			found.What += "write-cache is on and the initiators do not flush"
			found.Advice = "set write-cache=off with set-attr"
		} else {
			found.What += "the front end on " + n.Holder.Host + " is too old to disable the write cache"
			found.Advice = "upgrade and restart the front end"
		}
		add(found)
	}
}

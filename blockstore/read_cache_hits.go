package blockstore

import (
	"sync/atomic"

	"pstorage/blockstore/cache"
)

const (
	// ssdEvidence is how many reads the SSD must have served before it is compared with the cluster.
	ssdEvidence = 256
	// Of every clusterPeriod reads of the SSD, clusterBurst in a row measure the cluster instead. A
	// single read would mostly measure how long an idle server takes to wake up.
	clusterPeriod = 4096
	clusterBurst  = 16
	// ssdSample is the share of the diverted reads, one in so many, that also measure the SSD.
	ssdSample = 8
)

// cacheRace compares the SSD of the read cache with the cluster. Chunk servers that answer from
// memory over a fast network can be faster than a local SSD, and then they get the reads. Both
// latencies grow with the load, so a heavy reader uses both.
type cacheRace struct {
	ssd, cluster gauge
	reads        atomic.Int64 // hits that were not in the page cache
}

// divert reports whether a hit that is not in the page cache must be read from the cluster. If warm
// is true, the SSD reads it as well, but no user waits for that.
func (r *cacheRace) divert(now int64) (divert, warm bool) {
	if r.ssd.served.Load() < ssdEvidence {
		return false, false
	}
	n := r.reads.Add(1)
	if r.cluster.served.Load() > 0 && r.ssd.readCost(now) > r.cluster.readCost(now)*9/8 {
		return true, n%ssdSample == 0 && r.ssd.bytes.Load() == 0
	}
	return n%clusterPeriod < clusterBurst, false
}

// serveHits serves the reads of a batch that the cache has. It copies those in the page cache on
// this goroutine, so they complete with the batch. No lock is held.
func (v *Volume) serveHits(b *batch) {
	c := v.c.cfg.Cache
	b.hits, b.serving = b.serving[:0], b.hits // finishing a read may add hits
	var fetch []*cache.Hit
	ended := b.serving[:0]
	for _, h := range b.serving {
		f := h.Owner().(*fragment)
		if h.Copy() {
			ended, b.results = append(ended, h), append(b.results, cache.Result{Owner: f, Served: true})
			continue
		}
		switch divert, warm := v.cacheRace.divert(b.now); {
		case !divert || !f.ch.readable():
			f.timing = v.cacheRace.ssd.begin(b.now, int64(f.length))
			fetch = append(fetch, h)
			continue
		case warm:
			c.Warm(h, &warming{v, v.cacheRace.ssd.begin(b.now, int64(f.length))})
		default:
			ended = append(ended, h)
		}
		b.results = append(b.results, cache.Result{Owner: f})
	}
	c.Release(ended)
	if len(fetch) > 0 {
		c.Fetch(fetch, (*ssdReads)(v))
	}
	b.now = v.c.now()
	v.finishHits(b, b.results)
	clear(b.serving)
	clear(b.results)
	b.results = b.results[:0]
}

// readable reports whether the cluster can serve a read of the chunk without a repair.
func (ch *chunkState) readable() bool {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return ch.needs&stopsReads == 0 && linksUp(ch.insync)
}

// finishHits ends the reads that the cache has served, and sends the others to the cluster. It
// takes the data only if the lease is still valid after it was read. No chunk server has checked
// the epoch, and another client may have written since (R1).
func (v *Volume) finishHits(b *batch, results []cache.Result) {
	valid := v.leaseValid()
	for _, r := range results {
		f := r.Owner.(*fragment)
		ch := f.ch
		f.timing.end(b.now, r.Served)
		var ready fragmentList
		ch.mu.Lock()
		if r.Served && valid {
			v.finishFragment(b, ch, f, &ready)
		} else {
			v.timeCluster(b, f)
			ready.push(f)
		}
		v.issueAll(b, ch, &ready)
		ch.mu.Unlock()
	}
}

// timeCluster measures a read that goes to the cluster, until fillCache. ch.mu is held.
func (v *Volume) timeCluster(b *batch, f *fragment) {
	if f.ch.version != 0 || v.mayShow(f) {
		f.timing = v.cacheRace.cluster.begin(b.now, int64(f.length))
	}
}

// ssdReads handles the reads that had to wait for the SSD.
type ssdReads Volume

// CacheRead implements cache.Reader.
func (s *ssdReads) CacheRead(results []cache.Result) {
	v := (*Volume)(s)
	b := v.newBatch()
	v.finishHits(b, results)
	v.finishBatch(b)
}

// warming measures a read of the SSD that no user waits for.
type warming struct {
	v      *Volume
	timing timing
}

// CacheRead implements cache.Reader.
func (w *warming) CacheRead(results []cache.Result) { w.timing.end(w.v.c.now(), results[0].Served) }

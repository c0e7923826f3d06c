package main

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"pstorage/target/vhost/vhosttest"
)

// maxShuffled is the largest number of blocks that a pattern shuffles. A run rarely draws the same
// block twice from more.
const maxShuffled = 1 << 20

// pattern generates a job's requests to one volume, and records their latencies.
type pattern struct {
	job            job
	blocks, stride int64
	shuffled       []int // the order of a random pass, so that no cold read repeats a block

	inflight      []issued // by slot
	reads, writes int64    // issued
	flushDue      bool
	latencies     [vhosttest.Flush + 1][]time.Duration // by type
}

type issued struct {
	kind uint32
	at   time.Time
}

func newPattern(j job, size int64) *pattern {
	p := &pattern{job: j, stride: int64(j.block), inflight: make([]issued, j.depth)}
	if j.volume == wideVolume {
		p.stride = wideStride
	}
	if p.blocks = size / p.stride; j.random() && p.blocks <= maxShuffled {
		p.shuffled = rand.Perm(int(p.blocks))
	}
	return p
}

func (j job) random() bool { return strings.HasPrefix(j.rw, "rand") }

func (p *pattern) next(slot int, deadline time.Time) (r vhosttest.Request, more bool) {
	now, count := time.Now(), p.reads+p.writes
	if now.After(deadline) || count >= p.blocks && p.job.onePass() {
		return r, false
	}
	if r.Type = p.nextType(); r.Type != vhosttest.Flush {
		r.Offset, r.Length = p.block(count)*p.stride, int64(p.job.block)
	}
	p.inflight[slot] = issued{r.Type, now}
	return r, true
}

func (p *pattern) block(request int64) int64 {
	switch {
	case p.shuffled != nil:
		return int64(p.shuffled[request%p.blocks])
	case p.job.random():
		return rand.Int64N(p.blocks)
	}
	return request % p.blocks
}

// nextType chooses the type of a request, and counts it.
func (p *pattern) nextType() uint32 {
	switch {
	case p.flushDue:
		p.flushDue = false
		return vhosttest.Flush
	case rand.IntN(100) < p.job.readPercent():
		p.reads++
		return vhosttest.Read
	}
	p.writes++
	p.flushDue = p.job.fsync > 0 && p.writes%int64(p.job.fsync) == 0
	return vhosttest.Write
}

func (p *pattern) done(slot int) {
	r := p.inflight[slot]
	p.latencies[r.kind] = append(p.latencies[r.kind], time.Since(r.at))
}

// workOf sums up the patterns of one job.
func workOf(patterns []*pattern) (w work) {
	var reads, writes, flushes []time.Duration
	for _, p := range patterns {
		reads = append(reads, p.latencies[vhosttest.Read]...)
		writes = append(writes, p.latencies[vhosttest.Write]...)
		flushes = append(flushes, p.latencies[vhosttest.Flush]...)
	}
	w = work{requests: int64(len(reads) + len(writes)), writes: int64(len(writes)),
		p99: max(percentile(reads, 99), percentile(writes, 99)), flush: percentile(flushes, 100)}
	if patterns[0].job.fsync == 1 { // A server may wait for the disk in the write or in its flush.
		w.p99 = max(w.p99, percentile(flushes, 99))
	}
	return w
}

// percentile sorts latencies and returns a percentile, or 0 if there are none.
func percentile(latencies []time.Duration, percent int) time.Duration {
	if len(latencies) == 0 {
		return 0
	}
	slices.Sort(latencies)
	return latencies[(len(latencies)*percent+99)/100-1]
}

package blockstore

import (
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/activity"
)

// activity returns what the users of the volume did lately. Only renewLoop calls it. stalled is how
// long the oldest request waits that is not done; so a volume whose disk hangs does not look idle.
func (v *Volume) activity(now time.Time, stalled time.Duration) *metapb.IO {
	m := &v.metrics
	c := activity.Counters{ReadBytes: uint64(m.reads.bytes.Load()), WriteBytes: uint64(m.writes.bytes.Load() + m.zeroes.bytes.Load()),
		Reads: m.reads.requests(), Writes: m.writes.requests() + m.zeroes.requests(), Flushes: uint64(m.flushes.Load()),
		Time: time.Duration(m.reads.nanoseconds.Load() + m.writes.nanoseconds.Load() + m.zeroes.nanoseconds.Load() + m.flushTime.Load())}
	return v.meter.Look(now, c, max(stalled, time.Duration(m.longest.Swap(0))))
}

// requests returns how many requests were counted.
func (c *counters) requests() (n uint64) {
	for i := range c.buckets {
		n += uint64(c.buckets[i].Load())
	}
	return n
}

// took notes that a request took so long.
func (m *metrics) took(ns int64) {
	for longest := m.longest.Load(); ns > longest && !m.longest.CompareAndSwap(longest, ns); {
		longest = m.longest.Load()
	}
}

// describe adds to a renewal what was done lately: with each lease, and altogether. Volumes that
// are read without a lease, such as a snapshot that is exported, count only in the sum.
func (c *Client) describe(req *metapb.RenewRequest, held map[uint64]*Volume) {
	now, all := time.Now(), []*metapb.IO{{}}
	leases := make(map[*Volume]*metapb.Held, len(req.Held))
	for _, h := range req.Held {
		leases[held[h.File]] = h
	}
	for _, v := range c.open() {
		if v.opt.brief {
			continue
		}
		h := leases[v]
		io := v.activity(now, time.Duration(h.GetStalledMs())*time.Millisecond)
		if h != nil && !activity.Idle(io) {
			h.Io = io
		}
		all = append(all, io)
	}
	req.Io = activity.Sum(all...)
}

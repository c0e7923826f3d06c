package blockstore

import (
	"sync/atomic"

	"pstorage/meta/metapb"
)

// The number of renewals without a cacheable write that precede a promise doubles with each
// retraction, between these limits. Each promise and each retraction costs a commit.
const (
	minPromiseDelay = 4
	maxPromiseDelay = 256
)

// promise lets the metadata servers know that a volume has no cached writes, although its
// attributes allow them. After a power failure, it then need not wait for a server that stays down.
//
// A holder whose users ask only for durable writes makes every write durable, flushes, and reports
// an odd number. A cacheable write makes it report the next number. It caches again only when that
// retraction is committed. A promise also binds the next holder, which receives it with the lease.
type promise struct {
	number   atomic.Uint64 // metapb.Held.Promise
	binding  atomic.Bool   // every write of a user is durable
	flushing atomic.Bool

	wanted     atomic.Bool // the users are expected to ask only for durable writes
	cached     atomic.Bool // a cacheable write has arrived since the last renewal
	everCached atomic.Bool

	quiet, delay int // in renewals; only for renewLoop
}

// open takes over the promise of an earlier holder. isLUN: the users are probably initiators.
func (p *promise) open(granted uint64, isLUN bool) {
	p.number.Store(granted)
	p.binding.Store(metapb.IsPromise(granted))
	p.wanted.Store(isLUN)
}

// observe notes a write of a user. An explicit FUA among cacheable writes predicts nothing.
func (p *promise) observe(durable, implied bool) {
	switch {
	case !durable:
		setFlag(&p.cached, true)
		setFlag(&p.everCached, true)
		setFlag(&p.wanted, false)
	case implied || !p.everCached.Load():
		setFlag(&p.wanted, true)
	}
}

// setFlag avoids a store, for which concurrent requests would contend.
func setFlag(flag *atomic.Bool, value bool) {
	if flag.Load() != value {
		flag.Store(value)
	}
}

// renewed takes the next step after a renewal that has returned the committed number.
func (p *promise) renewed(v *Volume, committed uint64) {
	if p.flushing.Load() {
		return
	}
	cached := p.cached.Swap(false)
	if p.quiet++; cached {
		p.quiet = 0
	}
	switch number := p.number.Load(); {
	case metapb.IsPromise(number):
		if cached {
			p.number.Add(1)
			p.delay = min(max(2*p.delay, minPromiseDelay), maxPromiseDelay)
			v.c.renewSoon()
		}
	case p.binding.Load():
		p.binding.Store(committed != number)
	case p.wanted.Load() && p.quiet > p.delay && v.reconciled.Load():
		p.binding.Store(true)
		p.flushing.Store(true)
		v.c.wg.Go(func() { p.flushAndMake(v) })
	}
}

// flushAndMake makes the promise once earlier writes are durable, or their loss is recorded. It
// need not wait for the writes in flight, because decideWrite repeats them durably.
func (p *promise) flushAndMake(v *Volume) {
	defer p.flushing.Store(false)
	if exceptLoss(v.flusher.flushVerified(v.ctx)) == nil {
		p.number.Add(1)
		v.c.renewSoon()
	}
}

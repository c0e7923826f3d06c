package blockstore

import (
	"cmp"
	"time"

	"pstorage/meta/metapb"
)

// throttleSlack is how long a volume can save up its rate even without a burst. It makes up for
// late timers, which would otherwise keep the volume below its limit.
const throttleSlack = 50 * time.Millisecond

// bucket is a token bucket that can go into debt. A request may start whenever there is no debt, so
// it need not fit into the bucket. The zero value has no limit.
type bucket struct {
	rate             float64 // tokens per second
	capacity, tokens float64
}

// configure keeps savings and debts, so that repeated changes give no extra tokens.
func (b *bucket) configure(rate, capacity float64) {
	if b.rate == 0 || rate == 0 {
		b.tokens = capacity
	}
	b.rate, b.capacity, b.tokens = rate, capacity, min(b.tokens, capacity)
}

func (b *bucket) refill(elapsed time.Duration) {
	b.tokens = min(b.capacity, b.tokens+b.rate*elapsed.Seconds())
}

// delay returns how long it takes to pay off the debt.
func (b *bucket) delay() time.Duration {
	if b.tokens >= 0 {
		return 0
	}
	return max(time.Duration(-b.tokens/b.rate*float64(time.Second)), 1)
}

func (b *bucket) take(n float64) {
	if b.rate > 0 {
		b.tokens -= n
	}
}

// limitDebt forgives the debt beyond one second.
func (b *bucket) limitDebt() { b.tokens = max(b.tokens, -b.rate) }

// limits is the state of a volume's limits. Requests and bytes have two buckets each: the first
// enforces the average and holds the savings for a burst, and the second enforces the burst's rate.
type limits struct {
	buckets [4]bucket
	at      int64 // of the last refill, on the client's clock
}

// configure applies the attributes, and reports whether there is any limit.
func (l *limits) configure(a *metapb.Attributes, now int64) bool {
	l.refill(now)
	seconds := float64(cmp.Or(a.GetBurstSeconds(), metapb.DefaultBurstSeconds))
	configurePair(l.buckets[:2], rateOf(a.GetMaxIops()), rateOf(a.GetBurstIops()), seconds)
	configurePair(l.buckets[2:], rateOf(a.GetMaxBandwidth()), rateOf(a.GetBurstBandwidth()), seconds)
	return l.buckets[0].rate > 0 || l.buckets[2].rate > 0
}

func configurePair(pair []bucket, average, burst, seconds float64) {
	if average == 0 || burst <= average {
		burst = 0
	}
	pair[0].configure(average, average*throttleSlack.Seconds()+max(burst-average, 0)*seconds)
	pair[1].configure(burst, burst*throttleSlack.Seconds())
}

// rateOf converts the value of an attribute. 0 means no limit.
func rateOf(limit uint64) float64 {
	if limit == metapb.NoLimit {
		return 0
	}
	return float64(limit)
}

func (l *limits) refill(now int64) {
	elapsed := time.Duration(max(now-l.at, 0))
	l.at += int64(elapsed)
	for i := range l.buckets {
		l.buckets[i].refill(elapsed)
	}
}

// delay returns how long the next request has to wait, whatever its size.
func (l *limits) delay() (d time.Duration) {
	for i := range l.buckets {
		d = max(d, l.buckets[i].delay())
	}
	return d
}

// charge counts one request that transfers this many bytes.
func (l *limits) charge(bytes int) {
	for i, n := range [...]int{1, 1, bytes, bytes} {
		l.buckets[i].take(float64(n))
	}
}

func (l *limits) limitDebt() {
	for i := range l.buckets {
		l.buckets[i].limitDebt()
	}
}

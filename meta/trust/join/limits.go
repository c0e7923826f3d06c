package join

import (
	"net/netip"
	"sync"
	"time"

	"pstorage/internal/retry"
)

// allowance is how often somebody may be wrong.
type allowance struct {
	free  int           // attempts without a pause
	first time.Duration // pause after the next one; each further one doubles it
	limit time.Duration
}

// Limits of wrong passwords: 5 from an address, then a pause from 1 s to 5 min; 50 from all, then
// one from 1 s to 30 s. That is at most 2,880 a day, however many addresses somebody has.
var (
	ofAddress = allowance{5, time.Second, 5 * time.Minute}
	ofAll     = allowance{50, time.Second, 30 * time.Second}
)

const (
	// forgetTime is how long after the last wrong password all are forgotten.
	forgetTime = time.Hour
	// maxAddresses bounds those that are remembered. Beyond, the oldest is forgotten; the limit for
	// all holds.
	maxAddresses = 4096
)

// Limits counts the guesses of the cluster's password. Whoever uses them all up keeps others from
// joining with the password, but not with a token. A new leader begins with none. The zero value is
// ready.
type Limits struct {
	mu        sync.Mutex
	all       tally
	addresses map[netip.Prefix]*tally
}

type tally struct {
	wrong int
	last  time.Time
	until time.Time // no attempt before
}

func (t *tally) count(a allowance, now time.Time) {
	t.wrong++
	t.last, t.until = now, now.Add(a.pause(t.wrong))
}

func (t *tally) forgive(a allowance) {
	if t.wrong--; t.wrong <= a.free {
		t.until = time.Time{}
	}
}

func (a allowance) pause(wrong int) time.Duration {
	if wrong <= a.free {
		return 0
	}
	return retry.Delay(wrong-a.free-1, a.first, a.limit)
}

// Take counts an attempt as wrong, and returns 0; or how long the address has to wait for one.
func (l *Limits) Take(from netip.Addr) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Sub(l.all.last) > forgetTime {
		l.all = tally{}
	}
	t := l.of(from, now)
	if wait := max(t.until.Sub(now), l.all.until.Sub(now)); wait > 0 {
		return wait
	}
	t.count(ofAddress, now)
	l.all.count(ofAll, now)
	l.remember(from, t)
	return 0
}

// Forgive takes an attempt back that was right, and whatever the address had wrong before.
func (l *Limits) Forgive(from netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.addresses, network(from))
	l.all.forgive(ofAll)
}

// of returns what the address has had wrong.
func (l *Limits) of(from netip.Addr, now time.Time) *tally {
	if t := l.addresses[network(from)]; t != nil && now.Sub(t.last) <= forgetTime {
		return t
	}
	return &tally{}
}

func (l *Limits) remember(from netip.Addr, t *tally) {
	if l.addresses == nil {
		l.addresses = map[netip.Prefix]*tally{}
	}
	if _, known := l.addresses[network(from)]; !known && len(l.addresses) >= maxAddresses {
		l.forgetOldest()
	}
	l.addresses[network(from)] = t
}

func (l *Limits) forgetOldest() {
	var oldest netip.Prefix
	for key, t := range l.addresses {
		if !oldest.IsValid() || t.last.Before(l.addresses[oldest].last) {
			oldest = key
		}
	}
	delete(l.addresses, oldest)
}

// network is what counts as one address: with IPv6, a host has as many as it likes.
func network(a netip.Addr) netip.Prefix {
	a = a.Unmap()
	bits := a.BitLen()
	if a.Is6() {
		bits = 64
	}
	p, _ := a.WithZone("").Prefix(bits) // of no address: the zero one, which all such share
	return p
}

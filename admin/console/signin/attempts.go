package signin

import (
	"maps"
	"net/netip"
	"time"
)

// Limits of failed attempts to sign in. An account bears more than an address, so that one client
// cannot lock its owner out.
const (
	attemptWindow     = 5 * time.Minute
	attemptsByAddress = 10
	attemptsByAccount = 30
	// maxCounted bounds the addresses and names that are counted. Beyond that, new ones wait.
	maxCounted = 10_000
)

// attempts counts recent attempts by a key.
type attempts map[string]tally

type tally struct {
	count int
	until time.Time // when the count begins again
}

// wait returns how long the key has to wait before its next attempt.
func (a attempts) wait(key string, limit int, now time.Time) time.Duration {
	if len(a) >= maxCounted {
		maps.DeleteFunc(a, func(_ string, t tally) bool { return !now.Before(t.until) })
	}
	t, known := a[key]
	switch {
	case !known && len(a) >= maxCounted:
		return attemptWindow
	case t.count >= limit:
		return max(0, t.until.Sub(now))
	}
	return 0
}

func (a attempts) add(key string, now time.Time) {
	t := a[key]
	if !now.Before(t.until) {
		t = tally{until: now.Add(attemptWindow)}
	}
	t.count++
	a[key] = t
}

// forgive takes back one attempt, which has succeeded.
func (a attempts) forgive(key string) {
	if t := a[key]; t.count > 0 {
		t.count--
		a[key] = t
	}
}

// addressKey returns the key under which an address is counted. A host with IPv6 can choose among
// all addresses of its subnet.
func addressKey(ip netip.Addr) string {
	if ip = ip.Unmap(); ip.Is6() {
		return netip.PrefixFrom(ip, 64).Masked().String()
	}
	return ip.String()
}

package blockstore

import (
	"slices"
	"time"
)

const (
	// tellStalled is how long a request waits before the client reports it to the metadata servers,
	// for the administrator to see.
	tellStalled = 2 * time.Second
	// maxAwaited bounds how many servers the client names in a report.
	maxAwaited = 8
)

// age returns how long the flushes in progress have waited; 0: there are none.
func (f *flusher) age(now int64) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.running {
		return 0
	}
	return time.Duration(now - f.began)
}

// stalled returns how long the oldest stalled request has waited, in milliseconds, and for which
// servers, as far as is known; 0: none is stalled. Requests that wait for space do not count.
func (v *Volume) stalled() (ms uint32, servers []uint32) {
	now, oldest := v.c.now(), time.Duration(0)
	await := func(vs *volumeServer) {
		if !slices.Contains(servers, vs.id) && len(servers) < maxAwaited {
			servers = append(servers, vs.id)
		}
	}
	for _, ch := range append(v.inRepair.list(), v.alloc.waiting.list()...) {
		ch.mu.Lock()
		age := time.Duration(0)
		for f := ch.parked.head; f != nil; f = f.next {
			began := f.q.start
			if f.kind == kindLock {
				began = f.parkedAt
			}
			age = max(age, time.Duration(now-began))
		}
		if age >= tellStalled {
			oldest = max(oldest, age)
			ch.members(func(vs *volumeServer) {
				if !vs.link.is(linkUp) {
					await(vs)
				}
			})
		}
		ch.mu.Unlock()
	}
	for _, vs := range v.allServers() {
		if s := vs.link.conn.Load(); s != nil && v.inflight.Load() > 0 {
			if age := s.Oldest(); age >= tellStalled {
				oldest = max(oldest, age)
				await(vs)
			}
		}
	}
	if age := v.flusher.age(now); age >= tellStalled {
		oldest = max(oldest, age)
	}
	slices.Sort(servers)
	return uint32(oldest.Milliseconds()), servers
}

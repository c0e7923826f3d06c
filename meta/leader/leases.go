package leader

import (
	"sync"
	"time"

	"pstorage/meta/fsm/fsmpb"
)

// Times of leases (R1). The holder stops by itself 4 s after it sent the last renewal that
// succeeded. The rest of LeaseTime is a margin for clocks that run at different speeds, and for a
// holder that is slow to stop.
const (
	LeaseTime = 6 * time.Second
	// RenewEvery is how often holders renew their leases.
	RenewEvery = time.Second
)

// leases knows until when the holder of each file may still rely on its lease. Only this leader's
// memory has that: until a holder has renewed with this leader, its lease counts as renewed when
// the leader's term began. If this machine is suspended, its clock may stand still; leases then end
// later here than for their holders, never sooner.
type leases struct {
	since     time.Time
	forgetful bool // a test leaves out R1leader

	mu       sync.Mutex
	until    map[uint64]time.Time
	granted  map[uint64]time.Time // by this leader
	granting map[uint64]pendingGrants
	nodes    nodeLeases
}

// pendingGrants are the grants and deletions of a file that are in progress.
type pendingGrants struct {
	count  int
	seized bool   // one of them began when the lease was over, so renewals are refused
	epoch  uint64 // the latest that they replace
}

// created reports whether the holder in n comes from one of the grants. A new holder appears in the
// metadata before its grant ends. Its epoch distinguishes it from the holder that it replaces.
func (g pendingGrants) created(n *fsmpb.Node) bool { return g.count > 0 && n.Epoch > g.epoch }

func newLeases() *leases {
	return &leases{since: time.Now(), until: map[uint64]time.Time{}, granting: map[uint64]pendingGrants{},
		granted: map[uint64]time.Time{}, nodes: nodeLeases{until: map[string]time.Time{}}}
}

func (l *leases) deadline(file uint64) time.Time {
	if t, ok := l.until[file]; ok {
		return t
	}
	if l.forgetful {
		return l.since
	}
	return l.since.Add(LeaseTime)
}

// mayBeLive tells whether a lease that an earlier leader granted or renewed may still be live.
func (l *leases) mayBeLive() bool { return time.Since(l.since) < LeaseTime }

// over reports whether the holder in n may no longer rely on its lease.
func (l *leases) over(file uint64, n *fsmpb.Node) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.granting[file].created(n) && time.Until(l.deadline(file)) <= 0
}

// contacted reports whether this leader has granted or renewed the lease of the holder in n.
func (l *leases) contacted(file uint64, n *fsmpb.Node) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, renewed := l.until[file]
	return renewed || l.granting[file].created(n)
}

// lastContact is when the file's lease was last renewed, or else when this leader began.
func (l *leases) lastContact(file uint64) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deadline(file).Add(-LeaseTime)
}

// grantedAt returns when the file's lease was granted, or the zero time if an earlier leader did
// that.
func (l *leases) grantedAt(file uint64) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.granted[file]
}

// renew prolongs leases, but refuses files of which a grant is under way. The caller checks
// afterwards who holds the files. So it sees every grant made before the renewal, and a grant that
// comes later finds the lease live.
func (l *leases) renew(files []uint64) (refused bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range files {
		// a live lease is being taken by force: its holder may go on until the grant is committed
		if g := l.granting[f]; g.seized || g.count > 0 && time.Until(l.deadline(f)) <= 0 {
			refused = true
			continue
		}
		l.until[f] = time.Now().Add(LeaseTime)
	}
	return refused
}

// beginGrant stops renewals of the file if its holder has no live lease, or with force. Otherwise
// it returns how long the lease still lasts. After each success the caller must call endGrant.
func (l *leases) beginGrant(file uint64, n *fsmpb.Node, force bool) (left time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.granting[file]
	if g.count > 0 && !force { // another client is getting it
		return LeaseTime
	}
	if left = time.Until(l.endOf(file, n.GetHolder())); left > 0 && !force {
		return left
	}
	l.granting[file] = pendingGrants{count: g.count + 1, seized: g.seized || left <= 0, epoch: max(g.epoch, n.GetEpoch())}
	return 0
}

// endGrant ends a grant; granted tells whether a client has a new lease.
func (l *leases) endGrant(file uint64, granted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.granting[file]
	if g.count--; g.count == 0 {
		delete(l.granting, file)
	} else {
		l.granting[file] = g
	}
	if granted {
		l.granted[file] = time.Now()
		l.until[file] = time.Now().Add(LeaseTime)
	}
}

// closed forgets a deleted file. It is not called when a holder gives its lease back: a file
// without a holder needs no entry, and the next client may have the lease by now.
func (l *leases) closed(file uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.until, file)
	delete(l.granted, file)
}

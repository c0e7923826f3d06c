package nvme

import (
	"maps"
	"slices"

	"pstorage/target/internal/reservation"
)

// The bits that enable events.
const (
	enableNamespaces = 1 << 8
	enableANA        = 1 << 11
	enableDiscovery  = 1 << 31
)

const (
	maxEventRequests = 4
	maxNotices       = 255
	maxChangedIDs    = 1024
)

// eventKinds has, in the order of urgency, the log page of each event with its type and
// information.
var eventKinds = []struct {
	page   byte
	result uint64
	enable uint32 // 0: it is always enabled
}{
	{logANA, 0x0302, enableANA},
	{logChangedNamespaces, 0x0002, enableNamespaces},
	{logReservations, 0x0006, 0},
	{logDiscovery, 0xf002, enableDiscovery},
}

// events has the asynchronous events of a controller, and their logs. Server.mu guards it.
type events struct {
	queue    *queue
	requests []*command
	enabled  uint32
	// By log page: an event is pending until it is reported, and then masked until the page is
	// read.
	pending, masked [256]bool

	anaChanges  uint64
	changedIDs  map[uint32]struct{}
	notices     []notice
	noticeCount uint64
	discovery   []byte // the log page as of the host's last command
}

// notice is an entry of the log of reservations.
type notice struct {
	count uint64
	kind  reservation.Notice
	id    uint32
}

func (e *events) request(c *command) status {
	if len(e.requests) == maxEventRequests {
		return eventLimit
	}
	e.requests = append(e.requests, c)
	e.deliver()
	return deferred
}

func (e *events) enable(bits uint32) {
	e.enabled = bits
	e.deliver()
}

func (e *events) raise(page byte) {
	e.pending[page] = true
	e.deliver()
}

func (e *events) deliver() {
	for _, kind := range eventKinds {
		if len(e.requests) > 0 && e.pending[kind.page] && !e.masked[kind.page] && e.enabled&kind.enable == kind.enable {
			c := e.requests[0]
			e.requests, c.result = e.requests[1:], kind.result|uint64(kind.page)<<16
			e.pending[kind.page], e.masked[kind.page] = false, true
			e.queue.finish(c, success)
			e.queue.outbox.flush()
		}
	}
}

// acknowledge notes that the host has read a log page.
func (e *events) acknowledge(page byte) {
	e.pending[page], e.masked[page] = page == logReservations && len(e.notices) > 0, false
	e.deliver()
}

// reset forgets the events of a new controller, whose host has yet to look.
func (e *events) reset() { e.pending, e.changedIDs = [256]bool{}, nil }

// drop frees the requests, which are never answered.
func (e *events) drop() {
	for _, c := range e.requests {
		e.queue.pool.put(c)
	}
	e.requests = nil
}

func (e *events) anaChanged() {
	e.anaChanges++
	e.raise(logANA)
}

func (e *events) namespaceChanged(ids ...uint32) {
	if len(ids) == 0 {
		return
	}
	if e.changedIDs == nil {
		e.changedIDs = map[uint32]struct{}{}
	}
	for _, id := range ids {
		e.changedIDs[id] = struct{}{}
	}
	e.anaChanges++ // that log lists the namespaces too
	e.raise(logChangedNamespaces)
}

// takeChanged returns the log of changed namespaces, and empties it.
func (e *events) takeChanged() (page []byte) {
	ids := slices.Sorted(maps.Keys(e.changedIDs))
	if e.changedIDs = nil; len(ids) > maxChangedIDs {
		ids = []uint32{0xffffffff}
	}
	for _, id := range ids {
		page = le.AppendUint32(page, id)
	}
	return page
}

// takeNotice returns the oldest entry of the log of reservations, and removes it.
func (e *events) takeNotice() []byte {
	if len(e.notices) == 0 {
		return nil
	}
	first := e.notices[0]
	e.notices = e.notices[1:]
	return le.AppendUint32(append(le.AppendUint64(nil, first.count), byte(first.kind), byte(len(e.notices)), 0, 0), first.id)
}

// noteReservation reports another host's change to the host. A gap in the count shows lost notices.
func (c *controller) noteReservation(n *namespace, kind reservation.Notice) {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	if n.noticeMask&(1<<kind) != 0 {
		return
	}
	e := &c.events
	if e.noticeCount++; len(e.notices) < maxNotices {
		e.notices = append(e.notices, notice{e.noticeCount, kind, n.id()})
	}
	e.raise(logReservations)
}

// Package attach models a volume that two hosts share (R19, R20). The guest's host writes under its
// own lease or through the other host, and can be detached and attached again at any moment.
//
// The model has no clocks. A holder whose lease has expired keeps writing, as a paused virtual
// machine does when it resumes.
package attach

import "pstorage/itest/model/search"

const (
	lastEpoch    = 3
	lastRevision = 2 // one detachment, and one attachment after it
	sessions     = 2
	writes       = 2
)

// Holders of the lease.
const (
	nobody uint8 = iota
	guestHost
	otherHost
)

// record is the state of the metadata servers.
type record struct {
	epoch, holder     uint8
	revoked           bool
	reconciled, clean bool
	revision, fenced  uint8 // of the attachments, and of the last detachment
	barred            bool
	confirmed         uint8 // the revision that the holder has confirmed
	returned          uint8 // the revision of the detachment that has returned
}

// write is a write in flight. The zero value is none.
type write struct {
	number uint8 // the guest sends the next write when this one is acknowledged
	since  uint8 // the revision under which the guest opened the volume
	epoch  uint8
}

// guest is the front end on the guest's host.
type guest struct {
	open    bool
	since   uint8
	lease   uint8 // its epoch; 0: it has none
	session uint8 // the last that it began; it forwards there unless it has a lease
	acked   uint8
	sent    bool // the next write is in flight on the current path
	direct  write
}

// session is a forwarding session as the network and the other host have it.
type session struct {
	reading        bool
	since          uint8
	queued, issued write // in the network; sent to the chunk server
}

// state is the whole state.
type state struct {
	record
	guest    guest
	sessions [sessions]session
	// The other host's lease, and the attachments as it knows them.
	lease, knows, knowsFenced uint8
	// The chunk server's epoch and the last write that it applied.
	fence, data     uint8
	late, reordered bool
}

// Model is one search.
type Model struct{ Without Rule }

// Start returns a clean volume to which both hosts are attached.
func (m *Model) Start() state { return state{clean: true} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	switch {
	case s.late:
		return "a write of the detached host takes effect after the detachment has returned"
	case s.reordered:
		return "a write overwrites a later one"
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	g := &s.guest
	numbers := []*uint8{&s.epoch, &s.holder, &s.revision, &s.fenced, &s.confirmed, &s.returned, &s.lease, &s.knows, &s.knowsFenced,
		&s.fence, &s.data, &g.since, &g.lease, &g.session, &g.acked, &g.direct.number, &g.direct.since, &g.direct.epoch}
	flags := []*bool{&s.revoked, &s.reconciled, &s.clean, &s.barred, &s.late, &s.reordered, &g.open, &g.sent}
	for i := range s.sessions {
		c := &s.sessions[i]
		numbers = append(numbers, &c.since, &c.queued.number, &c.queued.since, &c.issued.number, &c.issued.since, &c.issued.epoch)
		flags = append(flags, &c.reading)
	}
	for _, n := range numbers {
		p.Num(n, 2)
	}
	for _, f := range flags {
		p.Flag(f)
	}
}

// Encode packs a state.
func (m *Model) Encode(s *state) search.Key {
	var p search.Packer
	s.pack(&p)
	return p.Key()
}

// Decode unpacks a state.
func (m *Model) Decode(k search.Key) (s state) {
	s.pack(search.Unpack(k))
	return s
}

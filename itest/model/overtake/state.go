// Package overtake models an NVMe host that gives up a queue with a write in it. The host retries
// on another path, through the same server or another one, and then writes newer data.
//
// The model assumes that the server can tell when the host has given up: either the connection is
// closed, or the keep-alive timer has expired. The server may be slow to look.
package overtake

import "pstorage/itest/model/search"

// state is the whole state. The old write goes to the first server.
type state struct {
	registered bool // later writes of the host can see the old one
	checked    bool // its queue was found to be in use
	submitted  bool // it is at the volume
	fenced     bool // the lease under which it was registered has ended
	ended      bool // it was executed or dropped

	closed, expired bool // how the host has given up the queue
	superseded      bool // newer data was written
	movedAway       bool // the second server has the volume's lease
	reverted        bool
}

// Model is one search.
type Model struct{ Without Rule }

// Start returns the state in which the old write has been sent, but not read.
func (m *Model) Start() state { return state{} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	if s.reverted {
		return "an abandoned write has overwritten newer data"
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for _, flag := range []*bool{&s.registered, &s.checked, &s.submitted, &s.fenced, &s.ended, &s.closed, &s.expired, &s.superseded,
		&s.movedAway, &s.reverted} {
		p.Flag(flag)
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

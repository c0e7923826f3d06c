// Package standby models a target with paths through two hosts. One initiator writes, and fails
// over when a path stalls. Another preempts it through a standby path, and later readmits it.
package standby

import "pstorage/itest/model/search"

// The phases of the relayed PREEMPT.
const (
	unsent  uint8 = iota
	invited       // the owner has started the time limit
	sent
	consumed // it was executed or dropped
)

// The faults that a state can have.
const (
	noFault uint8 = iota
	staleWrite
	preemptedWrite
	latePreempt
)

var violations = [...]string{
	staleWrite:     "an abandoned write has overwritten newer data",
	preemptedWrite: "a preempted initiator has written",
	latePreempt:    "a PREEMPT that was answered with BUSY has undone a later registration",
}

type host struct {
	active    bool // it believes that it is the owner
	leased    bool // its epoch of the volume is the newest
	preempted bool // its copy of the reservations
}

// write is a command that waits in a path.
type write struct {
	pending    bool
	host       uint8
	current    bool // it acknowledges a status that the host has sent since it became active
	superseded bool // the initiator has given up the path, and written newer data through the other
}

type relay struct {
	phase, host uint8
	expired     bool // the owner's time limit has passed
	refused     bool // the standby host has answered BUSY
	superseded  bool // the reservations were changed after that answer
}

type state struct {
	hosts     [2]host
	write     write
	relay     relay
	preempted bool // in the metadata
	fault     uint8
}

// Model is one search.
type Model struct{ Without Rule }

// Start returns the state in which both hosts are on standby.
func (m *Model) Start() state { return state{} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string { return violations[s.fault] }

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for _, n := range []*uint8{&s.write.host, &s.relay.phase, &s.relay.host, &s.fault} {
		p.Num(n, 2)
	}
	flags := []*bool{&s.write.pending, &s.write.current, &s.write.superseded, &s.relay.expired, &s.relay.refused, &s.relay.superseded, &s.preempted}
	for i := range s.hosts {
		flags = append(flags, &s.hosts[i].active, &s.hosts[i].leased, &s.hosts[i].preempted)
	}
	for _, flag := range flags {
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

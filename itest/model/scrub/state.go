// Package scrub models one block whose two replicas have diverged, while it is scrubbed, written,
// resynced, resolved and backed up (R22). Resyncs begin once the first scrub has seen the block.
package scrub

import "pstorage/itest/model/search"

// The contents of the block. Each write stores the next number.
const (
	stale uint8 = iota
	right
	lastWrite = right + 2
)

type state struct {
	replicas [2]uint8
	newest   uint8 // what the client has last written
	inFlight bool  // that write has reached only the first replica

	scrubbed bool
	recorded bool
	saved    [2]uint8
	resynced bool // since the replicas were last seen to differ

	backup    uint8
	unchanged bool // the next backup would not read the block
}

// Model is one search.
type Model struct{ Without Rule }

// Start has a stale replica, from which a backup was made.
func (m *Model) Start() state {
	return state{replicas: [2]uint8{stale, right}, newest: right, backup: stale, unchanged: true}
}

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	seemsHealthy := s.scrubbed && !s.recorded && !s.inFlight
	switch {
	case s.recorded && s.saved != [2]uint8{stale, right}:
		return "a write in flight is reported as a divergence"
	case seemsHealthy && s.replicas != [2]uint8{s.newest, s.newest}:
		return "a replica is wrong, and nothing is reported"
	case seemsHealthy && s.unchanged && s.backup != s.newest:
		return "the next backup inherits a wrong block"
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for _, n := range []*uint8{&s.replicas[0], &s.replicas[1], &s.newest, &s.saved[0], &s.saved[1], &s.backup} {
		p.Num(n, 2)
	}
	for _, flag := range []*bool{&s.inFlight, &s.scrubbed, &s.recorded, &s.resynced, &s.unchanged} {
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

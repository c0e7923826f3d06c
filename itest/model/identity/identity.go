// Package identity models one block on three replicas whose values can have equal checksums (R23).
// A holder may die with a write in flight. Its successor compares the replicas by their checksums
// only if no server suspects a write that left a checksum unchanged.
package identity

import "pstorage/itest/model/search"

const (
	servers = 3
	values  = 3
)

// checksum is the same for values 0 and 1.
func checksum(value uint8) uint8 { return value / 2 }

type replica struct {
	value     uint8
	ambiguous bool // a write since the chunk was clean may have kept the checksum
	stale     bool
	open      bool  // in the activity log
	unchanged uint8 // the servers that were dropped while this replica was clean, if it has had no write since
	packed    bool  // the block is in a pack, so the replica does not know its checksum
}

// The phases of the chunk.
const (
	idle     uint8 = iota // a holder has it, and no write is in flight
	writing               // one write is in flight (R3)
	orphaned              // the next holder has to reconcile it (R5)
)

type state struct {
	replicas [servers]replica
	phase    uint8
	writing  uint8 // the value in flight
}

// differ reports whether the replicas in sync differ in a property of their values.
func (s *state) differ(property func(uint8) uint8) bool {
	var seen uint8
	for _, r := range s.replicas {
		if !r.stale {
			seen |= 1 << property(r.value)
		}
	}
	return seen&(seen-1) != 0
}

func content(value uint8) uint8 { return value }

// Model is one search.
type Model struct{ Without Rule }

// Start returns a clean chunk.
func (m *Model) Start() state { return state{} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	if s.phase == idle && s.differ(content) {
		return "replicas in sync have different data"
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	p.Num(&s.phase, 2)
	p.Num(&s.writing, 2)
	for i := range s.replicas {
		r := &s.replicas[i]
		p.Num(&r.value, 2)
		p.Flag(&r.ambiguous)
		p.Flag(&r.stale)
		p.Flag(&r.open)
		p.Num(&r.unchanged, servers)
		p.Flag(&r.packed)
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

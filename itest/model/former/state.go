// Package former models one block of a chunk that loses all its members, while a replica that was
// dropped earlier is left. That replica may serve a layer unasked only if it has all of its writes.
package former

import "pstorage/itest/model/search"

const (
	layers   = 3
	maxValue = 3
)

// The values of a block in a layer, besides those that were written.
const (
	absent uint8 = 0
	lost   uint8 = maxValue + 1
)

// The phases of the chunk.
const (
	whole    uint8 = iota // the replica is a member
	dropped               // it misses the writes from now on
	orphaned              // the members are lost
	salvaged              // the replica is the only member, with lost blocks above its complete layers
	chosen                // the administrator has continued from it
)

// stack has the block's value in each layer.
type stack [layers]uint8

// read returns the value that a layer shows.
func (s stack) read(layer uint8) uint8 {
	for ; layer > 0 && s[layer] == absent; layer-- {
	}
	return s[layer]
}

type state struct {
	phase   uint8
	top     uint8 // the layer that takes writes
	flushed uint8 // how many layers are frozen and flushed
	written uint8 // the last value
	gone    [layers]bool
	closed  bool // the volume is flushed, and has no holder

	truth   stack // what clients have written
	cached  stack // the replica
	durable stack // the replica after a power failure
	aside   stack // its layers that a salvage has set aside
	before  stack // the replica at the salvage

	complete  uint8 // how many layers the metadata counts as complete
	closedAt  bool  // the volume was closed at the drop, and was not opened since
	tampered  bool  // an aborted rebuild has removed blocks from the replica
	lossShown bool
}

// Model is one search.
type Model struct{ Without Rule }

// Start returns the state with an open volume and an empty block.
func (m *Model) Start() state { return state{} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	if s.phase < salvaged {
		return ""
	}
	for layer := range s.top + 1 {
		value := s.cached.read(layer)
		switch {
		case s.gone[layer]:
		case s.phase == chosen && value != s.before.read(layer):
			return "the outdated data was destroyed before the administrator chose it"
		case value != s.truth.read(layer) && !s.lossShown:
			return "a loss is not reported"
		case s.phase == chosen:
		case value != lost && value != s.truth.read(layer):
			return "older data is served without the administrator's choice"
		case value == lost && layer < s.complete && !s.tampered:
			return "a complete snapshot is lost"
		}
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for _, n := range []*uint8{&s.phase, &s.top, &s.flushed, &s.written, &s.complete} {
		p.Num(n, 3)
	}
	for layer := range layers {
		p.Flag(&s.gone[layer])
		for _, of := range []*stack{&s.truth, &s.cached, &s.durable, &s.aside, &s.before} {
			p.Num(&of[layer], 3)
		}
	}
	for _, flag := range []*bool{&s.closed, &s.closedAt, &s.tampered, &s.lossShown} {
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

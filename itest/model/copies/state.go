// Package copies models the replacement of a snapshot by its copy (Copy). A volume reads one block
// through two levels, the original and the base. The copy replaces the original, which is then
// deleted, while the volume is in use, leaders change and chunk servers lose power.
package copies

import (
	"cmp"

	"pstorage/itest/model/search"
)

// What a level has in the block.
const (
	absent uint8 = iota
	zeros
	baseData
	newData
)

// How far the leader's client has come.
const (
	idle uint8 = iota
	opened
	written
	filled
)

// Which client holds the volume.
const (
	nobody uint8 = iota
	oldClient
	newClient
)

// state is the whole state.
type state struct {
	chosen   bool  // original is set
	original uint8 // its block
	baseGone bool  // another copy has replaced the base, which was then deleted

	begun           bool
	cached, durable uint8 // the copy's block
	copier          uint8
	lost            bool // writes to the copy were lost under the copier's lease
	replaced        bool // the copy is the volume's parent
	deleted         bool // the original is gone

	holder    uint8
	readsCopy bool // the holder has opened the copy, and not the original
}

// Model is one search.
type Model struct{ Without Rule }

// Start: the volume reads from the original.
func (m *Model) Start() state { return state{} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	switch {
	case s.holder == oldClient && !s.readsCopy && s.deleted:
		return "the holder's reads fail"
	case !s.replaced:
		return ""
	case s.cached == absent && s.baseGone:
		return "the volume reads from a deleted level"
	case cmp.Or(s.cached, baseData) != cmp.Or(s.original, baseData):
		return "the volume's data has changed"
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for _, n := range []*uint8{&s.original, &s.cached, &s.durable, &s.copier, &s.holder} {
		p.Num(n, 2)
	}
	for _, f := range []*bool{&s.chosen, &s.baseGone, &s.begun, &s.lost, &s.replaced, &s.deleted, &s.readsCopy} {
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

// Package lun models a program that writes to a file through a mount, and an iSCSI target that is
// started on the same file. An initiator caches what it reads, so the two must not take turns.
package lun

import "pstorage/itest/model/search"

// The phases of the program's open(2).
const (
	closed uint8 = iota
	opening
	open
)

// The phases of the mount's lease.
const (
	noLease   uint8 = iota
	permitted       // the mount has found no target, and will take the lease; only without LUNlease
	granted         // the mount has the lease, and has not checked for targets yet
	writable
)

// The phases of the target.
const (
	stopped   uint8 = iota
	announced       // the leader knows of the start
	cleared         // the leader has found no writer
	started
)

type state struct {
	file, lease, target uint8

	registered bool // the leader lists the mount as a writer
	expired    bool // the registration has expired since the file was opened
	cached     bool // an initiator has read the file
	outdated   bool // the mount has written since then
}

// Model is one search.
type Model struct{ Without Rule }

// Start returns the state with a closed file and a stopped target.
func (m *Model) Start() state { return state{} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	switch {
	case s.outdated:
		return "the disk has changed under the cache of an initiator"
	case s.file == open && s.target == started && !s.expired:
		return "a target runs while a reachable mount has its file open for writing"
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for _, phase := range []*uint8{&s.file, &s.lease, &s.target} {
		p.Num(phase, 2)
	}
	for _, flag := range []*bool{&s.registered, &s.expired, &s.cached, &s.outdated} {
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

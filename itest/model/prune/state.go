// Package prune models a backup repository (Prune). Three backups of one block are created and
// deleted while two prunes run. Listings are not atomic, and any host can stop at any step.
package prune

import "pstorage/itest/model/search"

const backups = 3

// How far a backup has come.
const (
	unstarted uint8 = iota
	chosen
	pinned
	verified
	complete
)

// How far a prune has come. It lists one root directory in each of three phases.
const (
	idle uint8 = iota
	waiting
	expiring
	firstListing
	sweeping = firstListing + 3
)

// set is a set of backups, or of the packs that they have written.
type set = uint8

const everything set = 1<<backups - 1

// backup is a backup and its objects.
type backup struct {
	phase   uint8
	donor   uint8 // the backup whose block it wants to reuse, or itself
	resumes bool  // it reuses the donor's upload rather than its tree
	uses    uint8 // the pack that has its block

	running, manifest, trash bool
}

// pruner is a prune.
type pruner struct {
	phase   uint8
	listed  set // in the current directory
	garbage set // packs that it has listed, and not found to be live
}

// state is the whole state.
type state struct {
	backups [backups]backup
	pruners [2]pruner
	packs   set
}

// Model is one search.
type Model struct{ Without Rule }

// Start: the first backup is complete, and its pin has been removed.
func (m *Model) Start() state {
	return state{backups: [backups]backup{{phase: complete, manifest: true}}, packs: 1}
}

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	for _, b := range s.backups {
		switch {
		case s.packs&(1<<b.uses) != 0:
		case b.manifest:
			return "a backup has lost its block"
		case b.trash:
			return "a deleted backup has lost its block within the grace period"
		}
	}
	return ""
}

// Prune forgets donors that are no longer needed, and ends prunes that have nothing to delete.
func (m *Model) Prune(s *state) {
	for i := range s.backups {
		if b := &s.backups[i]; b.phase >= verified {
			b.donor, b.resumes = 0, false
		}
	}
	for i, p := range s.pruners {
		if p.phase >= firstListing && p.garbage == 0 {
			s.pruners[i] = pruner{}
		}
	}
}

// Canonical orders the prunes, which are interchangeable.
func (m *Model) Canonical(s *state) {
	if s.pruners[0].phase < s.pruners[1].phase {
		s.pruners[0], s.pruners[1] = s.pruners[1], s.pruners[0]
	}
}

func (s *state) pack(p *search.Packer) {
	p.Num(&s.packs, backups)
	for i := range s.backups {
		b := &s.backups[i]
		for _, n := range []*uint8{&b.phase, &b.donor, &b.uses} {
			p.Num(n, 3)
		}
		for _, f := range []*bool{&b.resumes, &b.running, &b.manifest, &b.trash} {
			p.Flag(f)
		}
	}
	for i := range s.pruners {
		r := &s.pruners[i]
		for _, n := range []*uint8{&r.phase, &r.listed, &r.garbage} {
			p.Num(n, 3)
		}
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

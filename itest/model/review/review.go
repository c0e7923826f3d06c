// Package review models the time between mds-recover and its acceptance (R13hold). A volume is
// written, snapshotted and rolled back after a copy of the metadata was made. The cluster is
// recovered from that copy, and later perhaps from the newest metadata. Until an administrator has
// accepted a result, that second recovery must find the volume and its snapshot intact.
package review

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R13 in docs/internals/rules.md.
const (
	None Rule = iota
	R13hold
	ruleCount
)

var about = [ruleCount]struct{ name, without string }{
	None:    {"none", "all rules are kept"},
	R13hold: {"R13hold", "layers are merged and deleted before the result of mds-recover is accepted"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }

const maxWrites = 2

// The files that the chunk servers can have of the volume, which has one block.
const (
	lower     uint8 = iota // the first layer, and that of the snapshot
	upper                  // the layer after the snapshot
	successor              // after a rollback to the snapshot
	files
)

// metadata is the volume's record.
type metadata struct {
	top      uint8 // the file that takes writes. The others read lower where they have no data
	snapshot bool  // lower belongs to a snapshot that users see
	trashed  bool  // the volume is in the trash
	ahead    bool  // it has a second chunk, which was allocated but never written
}

type state struct {
	stored [files]uint8 // the number of the write that each file has; 0: none
	writes uint8
	stale  bool // the replica of the second chunk

	live, copied metadata
	hasCopy      bool
	// newest is the metadata that was lost, and volume and frozen are what it showed then.
	newest         metadata
	volume, frozen uint8

	recovered, pending bool
}

// read returns the contents of the volume according to some metadata.
func (s *state) read(m metadata) uint8 {
	if s.stored[m.top] != 0 {
		return s.stored[m.top]
	}
	return s.stored[lower]
}

// Model is one search.
type Model struct{ Without Rule }

// Start has an empty volume.
func (m *Model) Start() state { return state{} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	switch {
	case !s.pending || s.newest.trashed:
	case s.read(s.newest) != s.volume:
		return "the newest metadata would not find the volume's data"
	case s.newest.snapshot && s.stored[lower] != s.frozen:
		return "the newest metadata would not find the snapshot's data"
	case s.newest.ahead && s.stale:
		return "the newest metadata would have a chunk without a valid replica"
	}
	return ""
}

type stepFunc func(possible bool, label string, change func(*state))

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(possible bool, label string, change func(*state)) {
		if next := *s; possible {
			change(&next)
			out = append(out, search.Step[state]{Label: search.Say(label), Next: next})
		}
	}
	if !s.recovered {
		s.useSteps(step)
	}
	step(!s.hasCopy, "the metadata is copied", func(s *state) { s.copied, s.hasCopy = s.live, true })
	step(s.hasCopy && !s.recovered, "mds-recover runs on the copy", func(s *state) {
		s.newest, s.volume, s.frozen = s.live, s.read(s.live), s.stored[lower]
		s.live, s.recovered, s.pending = s.copied, true, true
		for f := s.live.top; f < files; f++ { // the chunk servers report a later file, but no names
			if s.stored[f] != 0 {
				s.live.top = f
			}
		}
	})
	step(s.pending, "the administrator accepts the result", func(s *state) { s.pending = false })
	if !s.pending || m.Without == R13hold {
		s.deletionSteps(step)
	}
	return out
}

// useSteps are those of users. After the recovery, they would replace the data on purpose.
func (s *state) useSteps(step stepFunc) {
	m := s.live
	step(!m.trashed && s.writes < maxWrites, "the volume is written", func(s *state) { s.writes++; s.stored[m.top] = s.writes })
	step(!m.trashed && m.top == lower, "a snapshot is taken", func(s *state) { s.live.top, s.live.snapshot = upper, true })
	step(m.snapshot && m.top == upper, "the volume is rolled back", func(s *state) { s.live.top = successor })
	step(m.snapshot, "the snapshot is deleted", func(s *state) { s.live.snapshot = false })
	step(!m.trashed && !m.ahead, "a chunk is allocated ahead", func(s *state) { s.live.ahead = true })
	step(!m.trashed, "the volume is moved to the trash", func(s *state) { s.live.trashed = true })
	step(m.trashed && s.stored != [files]uint8{}, "the volume is restored from the trash", func(s *state) { s.live.trashed = false })
}

// deletionSteps are those that the leader takes by itself.
func (s *state) deletionSteps(step stepFunc) {
	m := s.live
	step(m.top != lower && !m.snapshot && s.stored[lower] != 0, "a layer without a snapshot is merged", func(s *state) {
		s.stored[m.top], s.stored[lower] = s.read(m), 0
	})
	step(m.top == successor && s.stored[upper] != 0, "the layer before the rollback is deleted", func(s *state) { s.stored[upper] = 0 })
	step(s.newest.ahead && !m.ahead && !s.stale, "an empty replica without a record becomes stale", func(s *state) { s.stale = true })
	step(m.trashed && s.stored != [files]uint8{}, "the trash expires", func(s *state) { s.stored = [files]uint8{} })
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for _, n := range []*uint8{&s.stored[lower], &s.stored[upper], &s.stored[successor], &s.writes, &s.volume, &s.frozen} {
		p.Num(n, 2)
	}
	for _, m := range []*metadata{&s.live, &s.copied, &s.newest} {
		p.Num(&m.top, 2)
		p.Flag(&m.snapshot)
		p.Flag(&m.trashed)
		p.Flag(&m.ahead)
	}
	for _, flag := range []*bool{&s.hasCopy, &s.recovered, &s.pending, &s.stale} {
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

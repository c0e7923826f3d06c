// Package capture models the capture of a directory (R11). A program counts up, first in a file
// that is stored in chunks and then in a small file. A capture combines a snapshot of the first
// with a view of the metadata, and must show two numbers that the files had together.
package capture

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R11 in docs/internals/rules.md.
const (
	None Rule = iota
	R11view
	R11epoch
	R11term
	ruleCount
)

var about = [ruleCount]struct{ name, without string }{
	None:     {"none", "all rules are kept"},
	R11view:  {"R11view", "the holders resume before the leader opens its view"},
	R11epoch: {"R11epoch", "the snapshot of an idle file is used although the file was opened since"},
	R11term:  {"R11term", "a deposed leader returns its capture"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }

const (
	maxCount = 3
	maxEpoch = 3
)

// Phases of the capture.
const (
	begun uint8 = iota
	taken
	viewed
	returned
)

type state struct {
	large, small uint8 // the files' numbers
	epoch        uint8
	open, paused bool
	deposed      bool // another leader answers the holder

	phase                 uint8
	snapshot, takenAt, of uint8 // the captured large number, its epoch, and the captured small number
}

// Model is one search.
type Model struct{ Without Rule }

// Start has both numbers at 0, and the file closed.
func (m *Model) Start() state { return state{} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	if s.phase == returned && s.snapshot != s.of && s.snapshot != s.of+1 {
		return "the capture has a state that never existed"
	}
	return ""
}

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(possible bool, label search.Label, change func(*state)) {
		if next := *s; possible {
			change(&next)
			out = append(out, search.Step[state]{Label: label, Next: next})
		}
	}
	step(!s.open && s.epoch < maxEpoch, search.Say("the program opens the file"), func(s *state) { s.open, s.epoch = true, s.epoch+1 })
	step(s.open, search.Say("the file is closed, or its lease ends"), func(s *state) { s.open, s.paused = false, false })
	step(s.open && !s.paused && s.large == s.small && s.large < maxCount, search.Say("the program writes the large file"), func(s *state) { s.large++ })
	step(s.small < s.large, search.Say("the program writes the small file"), func(s *state) { s.small++ })

	answered := s.deposed || s.phase >= viewed || s.phase == taken && m.Without == R11view
	step(!s.deposed, search.Say("another server becomes the leader"), func(s *state) { s.deposed = true })
	step(s.open && s.phase == begun, search.Say("the holder pauses"), func(s *state) { s.paused = true })
	step(s.paused && answered, search.Say("the holder resumes"), func(s *state) { s.paused = false })
	step(s.phase == begun && !s.deposed && (s.paused || !s.open), search.Say("the snapshot is taken"), func(s *state) {
		s.phase, s.snapshot, s.takenAt = taken, s.large, s.epoch
	})
	step(s.phase == taken, search.Say("the leader opens its view"), func(s *state) {
		if s.phase, s.of = viewed, s.small; s.epoch != s.takenAt && m.Without != R11epoch {
			s.phase = begun
		}
	})
	step(s.phase == viewed && (!s.deposed || m.Without == R11term), search.Say("the capture is returned"), func(s *state) { s.phase = returned })
	return out
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for _, n := range []*uint8{&s.large, &s.small, &s.epoch, &s.phase, &s.snapshot, &s.takenAt, &s.of} {
		p.Num(n, 2)
	}
	for _, flag := range []*bool{&s.open, &s.paused, &s.deposed} {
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

package scrub

import (
	"slices"

	"pstorage/itest/model/search"
)

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(label search.Label, change func(*state)) {
		next := *s
		change(&next)
		out = append(out, search.Step[state]{Label: label, Next: next})
	}
	if !s.inFlight || m.Without == R22quiet {
		step(search.Say("a scrub compares the replicas"), m.compare)
	}
	if s.inFlight {
		step(search.Say("the write reaches replica 1"), func(s *state) { s.replicas[1], s.inFlight = s.newest, false })
		return out
	}
	if s.newest < lastWrite {
		step(search.Say("a write reaches replica 0"), func(s *state) {
			s.newest++
			s.replicas[0], s.inFlight, s.unchanged = s.newest, true, false
		})
	}
	if s.recorded {
		step(search.Say("the administrator chooses the right version"), m.resolve)
	}
	for i := range uint8(len(s.replicas)) {
		if s.scrubbed {
			step(search.Say("replica %d is resynced", i), func(s *state) { s.replicas[i], s.resynced = s.replicas[1-i], true })
		}
		if !s.unchanged {
			step(search.Say("a backup reads replica %d", i), func(s *state) { s.backup, s.unchanged = s.replicas[i], true })
		}
	}
	return out
}

func (m *Model) compare(s *state) {
	s.scrubbed = true
	mayBeCopied := s.resynced && slices.Contains(s.saved[:], s.replicas[0])
	switch {
	case s.replicas[0] != s.replicas[1]:
		s.recorded, s.saved, s.resynced = true, s.replicas, false
	case s.recorded && (!mayBeCopied || m.Without == R22keep):
		m.forget(s)
	}
}

func (m *Model) resolve(s *state) {
	for i, now := range s.replicas {
		if now == stale || m.Without == R22replace {
			s.replicas[i] = right
		}
	}
	m.forget(s)
}

func (m *Model) forget(s *state) {
	s.recorded, s.unchanged = false, s.unchanged && m.Without == R22base
}

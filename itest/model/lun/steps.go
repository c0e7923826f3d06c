package lun

import "pstorage/itest/model/search"

// stepFunc adds a step.
type stepFunc func(label string, change func(*state))

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(label string, change func(*state)) {
		next := *s
		change(&next)
		out = append(out, search.Step[state]{Label: search.Say(label), Next: next})
	}
	m.openSteps(s, step)
	if s.file == open {
		m.leaseSteps(s, step)
	}
	targetSteps(s, step)
	return out
}

// findsTarget is the result of a mount's check.
func (m *Model) findsTarget(s *state) bool {
	return s.target == started || s.target != stopped && m.Without != LUNstarting
}

func (m *Model) openSteps(s *state, step stepFunc) {
	checksFirst := m.Without == LUNregister
	switch {
	case s.file == closed && !checksFirst:
		step("the mount registers as a writer", func(s *state) { s.file, s.registered = opening, true })
	case s.file == closed && !m.findsTarget(s):
		step("the mount finds no target", func(s *state) { s.file = opening })
	case s.file == opening && checksFirst:
		step("the mount registers, and opens the file", func(s *state) { s.file, s.registered = open, true })
	case s.file == opening && !m.findsTarget(s):
		step("the mount finds no target, and opens the file", func(s *state) { s.file = open })
	}
	if s.file != closed {
		step("the file is closed", func(s *state) { s.file, s.lease, s.registered, s.expired = closed, noLease, false, false })
		step("the registration expires", func(s *state) { s.registered, s.expired = false, true })
	}
	if s.expired {
		step("the mount reports its open files", func(s *state) { s.registered = true })
	}
}

func (m *Model) leaseSteps(s *state, step stepFunc) {
	checksFirst := m.Without == LUNlease
	switch {
	case s.lease == noLease && !checksFirst:
		step("the mount takes the lease", func(s *state) { s.lease = granted })
	case s.lease == noLease && !m.findsTarget(s):
		step("the mount finds no target", func(s *state) { s.lease = permitted })
	case s.lease == permitted:
		step("the mount takes the lease", func(s *state) { s.lease = writable })
	case s.lease == granted && !m.findsTarget(s):
		step("the mount finds no target", func(s *state) { s.lease = writable })
	case s.lease == writable:
		step("the program writes", func(s *state) { s.outdated = s.cached })
	}
	if s.lease != noLease {
		step("the mount loses the lease", func(s *state) { s.lease = noLease })
	}
}

func targetSteps(s *state, step stepFunc) {
	leaseIsFree := s.lease == noLease || s.lease == permitted // R1
	switch {
	case s.target == stopped:
		step("a start is announced", func(s *state) { s.target = announced })
	case s.target == announced && !s.registered:
		step("the leader finds no writer", func(s *state) { s.target = cleared })
	case s.target == cleared:
		step("the start is committed", func(s *state) { s.target = started })
	case s.target == started && leaseIsFree:
		step("an initiator reads, and the idle target gives up the lease", func(s *state) { s.cached = true })
	}
	if s.target != stopped {
		step("the target stops, or its start fails", func(s *state) { s.target, s.cached = stopped, false })
	}
}

package copies

import "pstorage/itest/model/search"

// stepper adds a step.
type stepper func(label search.Label, change func(*state))

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(label search.Label, change func(*state)) {
		next := *s
		change(&next)
		out = append(out, search.Step[state]{Label: label, Next: next})
	}
	switch {
	case !s.chosen:
		step(search.Say("the original lacks the block"), func(s *state) { s.chosen = true })
		step(search.Say("the original has zeroed the block"), func(s *state) { s.chosen, s.original = true, zeros })
		step(search.Say("the original has overwritten the block"), func(s *state) { s.chosen, s.original = true, newData })
		return out
	case s.replaced:
		step(search.Say("the original is deleted"), func(s *state) { s.deleted = true })
	default:
		m.leaderSteps(s, step)
	}
	if s.cached != s.durable {
		step(search.Say("all replicas of the copy lose power"), func(s *state) { s.cached, s.lost = s.durable, true })
	}
	holderSteps(s, step)
	return out
}

func (m *Model) leaderSteps(s *state, step stepper) {
	step(search.Say("another copy replaces the base"), func(s *state) { s.baseGone = true })
	if !s.begun {
		if !s.baseGone {
			step(search.Say("the copy begins"), func(s *state) { s.begun = true })
		}
		return
	}
	step(search.Say("the copy is abandoned"), func(s *state) { s.begun, s.cached, s.durable, s.copier = false, absent, absent, idle })
	step(search.Say("another server becomes the leader"), func(s *state) { s.copier = idle })
	switch s.copier {
	case idle:
		step(search.Say("the leader opens the copy and flushes it"), func(s *state) { s.copier, s.durable, s.lost = opened, s.cached, false })
	case opened:
		step(search.Say("the leader writes the block unless the copy has it"), m.write)
	case written:
		step(search.Say("the leader flushes the copy and closes it"), m.flush)
	case filled:
		if (!s.baseGone || m.Without == CopyBase) && (s.holder != oldClient || m.Without == CopyHolders) {
			step(search.Say("the copy replaces the original"), func(s *state) { s.replaced = true })
		}
	}
}

func (m *Model) write(s *state) {
	if s.cached == absent && (s.original != zeros || m.Without != CopyZeros) {
		s.cached = s.original
	}
	s.copier = written
}

func (m *Model) flush(s *state) {
	if m.Without != CopyFlush {
		s.durable = s.cached
	}
	if s.copier = filled; s.lost && m.Without != CopyLoss {
		s.copier = idle
	}
}

func holderSteps(s *state, step stepper) {
	switch {
	case s.holder == nobody:
		step(search.Say("an old client opens the volume"), func(s *state) { s.holder, s.readsCopy = oldClient, s.replaced })
		step(search.Say("a new client opens the volume"), func(s *state) { s.holder, s.readsCopy = newClient, s.replaced })
		return
	case s.holder == newClient && s.deleted:
		step(search.Say("the holder follows to the copy"), func(s *state) { s.readsCopy = true })
	}
	step(search.Say("the holder closes the volume"), func(s *state) { s.holder, s.readsCopy = nobody, false })
}

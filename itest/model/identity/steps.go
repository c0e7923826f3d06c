package identity

import (
	"slices"

	"pstorage/itest/model/search"
)

type stepFunc func(search.Label, func(*state))

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(label search.Label, change func(*state)) {
		next := *s
		change(&next)
		out = append(out, search.Step[state]{Label: label, Next: next})
	}
	m.holderSteps(s, step)
	for i := range uint8(servers) {
		if !s.replicas[i].stale {
			m.memberSteps(s, i, step)
		}
	}
	return out
}

func (m *Model) holderSteps(s *state, step stepFunc) {
	anyMember := func(is func(replica) bool) bool {
		return slices.ContainsFunc(s.replicas[:], func(r replica) bool { return !r.stale && is(r) })
	}
	switch s.phase {
	case idle:
		for value := range uint8(values) {
			step(search.Say("the holder sends value %d", value), func(s *state) { s.phase, s.writing = writing, value })
		}
	case writing:
		step(search.Say("the holder dies"), func(s *state) { s.phase = orphaned })
		if !anyMember(func(r replica) bool { return r.value != s.writing }) {
			step(search.Say("the write is acknowledged"), func(s *state) { s.phase = idle })
		}
	case orphaned:
		property := checksum
		if m.Without != R23reconcile && anyMember(func(r replica) bool { return r.ambiguous }) {
			property = content
		}
		if !s.differ(property) {
			step(search.Say("a new holder finds no difference"), func(s *state) { s.phase = idle })
		}
	}
}

// memberSteps adds the steps that involve a replica in sync.
func (m *Model) memberSteps(s *state, i uint8, step stepFunc) {
	value := s.replicas[i].value
	step(search.Say("server %d restarts", i), func(s *state) {
		s.replicas[i].ambiguous, s.replicas[i].unchanged = m.Without != R23restart, 0
	})
	switch s.phase {
	case idle:
		step(search.Say("server %d learns that the chunk is clean", i), func(s *state) { s.replicas[i].ambiguous, s.replicas[i].open = false, false })
		step(search.Say("server %d adopts a pack", i), func(s *state) { s.replicas[i].packed = true })
	case writing:
		step(search.Say("server %d applies the write", i), func(s *state) { m.write(&s.replicas[i], s.writing) })
	}
	for k := range uint8(servers) {
		switch {
		case k == i:
		case s.replicas[k].stale:
			step(search.Say("server %d resyncs from server %d", k, i), func(s *state) { m.resync(s, k, i) })
			if m.missedNothing(s, k, i) { // R23former
				step(search.Say("server %d repairs its block from server %d", i, k), func(s *state) { s.replicas[i].value = s.replicas[k].value })
			}
		default:
			step(search.Say("server %d is dropped", k), func(s *state) { m.drop(s, k) })
			if s.phase == orphaned {
				step(search.Say("a new holder copies from server %d to %d", i, k), func(s *state) { m.write(&s.replicas[k], value) })
			}
		}
	}
}

// write applies a write. The holder's comparison assumes the worst, that the others have unpacked
// the block by then, and show its checksum.
func (m *Model) write(r *replica, value uint8) {
	kept := checksum(value) == checksum(r.value)
	if r.packed {
		kept = m.Without != R23pack
	}
	r.value, r.packed, r.ambiguous = value, false, r.ambiguous || kept
	if r.open = true; m.Without != R23changed {
		r.unchanged = 0
	}
}

// drop makes the clean members begin a record of their changes.
func (m *Model) drop(s *state, k uint8) {
	s.replicas[k].stale, s.replicas[k].unchanged = true, 0
	for i := range s.replicas {
		if r := &s.replicas[i]; !r.stale && (!r.open || m.Without == R23since) {
			r.unchanged |= 1 << k
		}
	}
}

// missedNothing reports whether the records say that the stale server k equals server i.
func (m *Model) missedNothing(s *state, k, i uint8) bool {
	return s.replicas[i].unchanged&(1<<k) != 0 && (!s.replicas[k].open || m.Without == R23base)
}

// resync brings server k up to date from server i.
func (m *Model) resync(s *state, k, i uint8) {
	r, source := &s.replicas[k], s.replicas[i]
	if !m.missedNothing(s, k, i) && m.Without != R23resync || checksum(r.value) != checksum(source.value) {
		r.value = source.value
	}
	r.stale, r.open, r.ambiguous = false, source.open, source.open && m.Without != R23rebuilt // R7clean
	for j := range s.replicas {
		s.replicas[j].unchanged &^= 1 << k
	}
}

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
	step(search.Say("server %d restarts", i), func(s *state) { s.replicas[i].ambiguous = m.Without != R23restart })
	switch s.phase {
	case idle:
		step(search.Say("server %d learns that the chunk is clean", i), func(s *state) { s.replicas[i].ambiguous = false })
		step(search.Say("server %d adopts a pack", i), func(s *state) { s.replicas[i].packed = true })
	case writing:
		step(search.Say("server %d applies the write", i), func(s *state) { m.write(&s.replicas[i], s.writing) })
	}
	for k := range uint8(servers) {
		switch {
		case k == i:
		case s.replicas[k].stale:
			step(search.Say("server %d resyncs from server %d", k, i), func(s *state) { m.resync(&s.replicas[k], value) })
		default:
			step(search.Say("server %d is dropped", k), func(s *state) { s.replicas[k].stale = true })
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
}

func (m *Model) resync(r *replica, source uint8) {
	if m.Without != R23resync || checksum(r.value) != checksum(source) {
		r.value = source
	}
	r.stale, r.ambiguous = false, m.Without != R23rebuilt
}

package overtake

import "pstorage/itest/model/search"

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(possible bool, label string, change func(*state)) {
		if next := *s; possible && !s.ended {
			change(&next)
			out = append(out, search.Step[state]{Label: search.Say(label), Next: next})
		}
	}
	givenUp := s.closed || s.expired
	isHeldBack := s.registered && !s.fenced && m.Without != NVMeOrder
	step(!givenUp, "the host closes the connection", func(s *state) { s.closed = true })
	step(!givenUp, "the host loses contact, and its keep-alive expires", func(s *state) { s.expired = true })
	step(givenUp && !isHeldBack, "the host retries at the owner, and writes newer data", func(s *state) { s.superseded = true })
	step(true, "the other server becomes the owner", func(s *state) { s.movedAway, s.fenced = !s.movedAway, s.registered })
	step(!s.registered && !s.movedAway, "the old write is registered", func(s *state) { s.registered = true })
	step(!s.checked && (s.registered || m.Without == NVMeLast), "its queue is checked", m.check)
	step(s.registered && s.checked && !s.submitted, "it is submitted", func(s *state) { s.submitted = true })
	step(s.submitted, "it reaches the replicas", m.execute)
	return out
}

func (m *Model) check(s *state) {
	s.checked = true
	s.ended = s.closed && m.Without != NVMeClosed || s.expired && m.Without != NVMeExpire
}

func (m *Model) execute(s *state) {
	s.ended, s.reverted = true, s.superseded && (!s.fenced || m.Without == NVMeOwner)
}

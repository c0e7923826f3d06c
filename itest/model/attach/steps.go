package attach

import "pstorage/itest/model/search"

// stepper adds a step if its condition holds.
type stepper func(possible bool, label string, change func(*state))

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(possible bool, label string, change func(*state)) {
		if possible {
			next := *s
			change(&next)
			out = append(out, search.Step[state]{Label: search.Say(label), Next: next})
		}
	}
	m.leaderSteps(s, step)
	m.guestSteps(s, step)
	m.holderSteps(s, step)
	for i := range s.sessions {
		m.sessionSteps(s, uint8(i), step)
	}
	return out
}

func (s *state) free() bool { return s.holder == nobody && s.epoch < lastEpoch }

func (s *state) grant(to uint8) uint8 {
	s.epoch++
	s.holder, s.revoked, s.reconciled, s.clean, s.confirmed = to, false, false, false, 0
	return s.epoch
}

func (m *Model) leaderSteps(s *state, step stepper) {
	step(s.revision == 0, "the guest's host is detached", func(s *state) {
		s.revision++
		s.fenced, s.barred, s.revoked = s.revision, true, s.holder == guestHost && m.Without != R19revoke
	})
	step(s.returned < s.fenced && m.isFenced(s), "the detachment returns", func(s *state) { s.returned = s.fenced })
	step(s.barred && s.revision < lastRevision, "the guest's host is attached again", func(s *state) { s.revision, s.barred = s.revision+1, false })
	step(s.holder != nobody, "the lease expires", func(s *state) { s.holder = nobody })
	step(s.holder != nobody && !s.reconciled, "the holder fences the chunk server", func(s *state) { s.fence, s.reconciled = s.epoch, true })
	step(s.free() && !s.clean, "recovery takes the volume over", func(s *state) { s.fence, s.clean = s.grant(nobody), true })
}

// isFenced is the leader's condition for the end of a detachment.
func (m *Model) isFenced(s *state) bool {
	if s.holder == nobody {
		return s.clean || m.Without == R19fence
	}
	confirmed := s.holder == guestHost || s.confirmed >= s.fenced || m.Without == R19confirm
	return !s.revoked && confirmed && (s.reconciled || m.Without == R19fence)
}

// admits reports whether users that opened the volume under a revision may continue.
func (m *Model) admits(s *state, since uint8) bool {
	return since >= s.fenced || m.Without == R19since && !s.barred
}

func (m *Model) guestSteps(s *state, step stepper) {
	g := s.guest
	step(g.open && !m.admits(s, g.since), "the guest's front end learns of the detachment", func(s *state) {
		s.guest.open, s.guest.lease, s.guest.sent = false, 0, false
	})
	step(!g.open && (!s.barred || m.Without == R19admit), "the guest connects", func(s *state) { s.guest.open, s.guest.since = true, s.revision })
	step(g.open && g.lease == 0 && s.free() && m.admits(s, g.since), "the guest's host takes the lease", func(s *state) {
		s.guest.lease, s.guest.sent = s.grant(guestHost), false
	})
	step(g.open && g.lease == 0 && g.session < sessions && m.accepts(s), "the guest's host begins a session", m.beginSession)
	next := write{number: g.acked + 1, since: g.since, epoch: g.lease}
	ready := g.open && !g.sent && g.acked < writes
	step(ready && g.lease != 0 && s.fence >= g.lease && g.direct == write{}, "the guest writes under its host's lease", func(s *state) {
		s.guest.direct, s.guest.sent = next, true
	})
	step(ready && g.lease == 0 && g.session > 0 && s.sessions[g.session-1].since == g.since, "the guest's host forwards a write", func(s *state) {
		s.sessions[g.session-1].queued, s.guest.sent = next, true
	})
	step(g.direct != write{}, "the write reaches the chunk server", func(s *state) {
		s.apply(&s.guest.direct, g.lease == g.direct.epoch)
	})
}

// accepts reports whether the other host accepts a new session.
func (m *Model) accepts(s *state) bool {
	return s.lease != 0 && s.guest.since >= s.knowsFenced && (!s.inFlight(lastRevision+1) || m.Without == R20drain)
}

func (m *Model) beginSession(s *state) {
	for i := range s.sessions {
		s.sessions[i].reading = s.sessions[i].reading && m.Without == R20session
	}
	s.sessions[s.guest.session] = session{reading: true, since: s.guest.since}
	s.guest.session, s.guest.sent = s.guest.session+1, false
}

// inFlight reports whether the other host has issued a write for users from before a revision.
func (s *state) inFlight(before uint8) bool {
	for _, c := range s.sessions {
		if c.issued != (write{}) && c.issued.epoch == s.lease && c.since < before {
			return true
		}
	}
	return false
}

// endSessions stops reading from the sessions of users from before a revision.
func (s *state) endSessions(before uint8) {
	for i := range s.sessions {
		s.sessions[i].reading = s.sessions[i].reading && s.sessions[i].since >= before
	}
}

func (m *Model) holderSteps(s *state, step stepper) {
	holds := s.holder == otherHost
	step(s.free(), "the other host takes the lease", func(s *state) {
		s.endSessions(lastRevision + 1)
		s.lease, s.knows, s.knowsFenced = s.grant(otherHost), s.revision, s.fenced
	})
	step(holds && s.knows < s.revision, "the other host learns of the change", func(s *state) {
		s.knows, s.knowsFenced = s.revision, s.fenced
		s.endSessions(s.fenced)
	})
	step(holds && s.confirmed < s.knows && (!s.inFlight(s.knowsFenced) || m.Without == R19drain), "the other host confirms the change", func(s *state) {
		s.confirmed = s.knows
	})
	step(holds && (!s.inFlight(lastRevision+1) || m.Without == R20close), "the other host closes the volume", func(s *state) {
		s.endSessions(lastRevision + 1)
		s.holder, s.lease, s.clean = nobody, 0, s.reconciled
	})
}

func (m *Model) sessionSteps(s *state, i uint8, step stepper) {
	c := s.sessions[i]
	step(c.reading && c.queued != write{} && s.fence >= s.lease, "the other host issues a forwarded write", func(s *state) {
		c.queued.epoch = s.lease
		s.sessions[i].queued, s.sessions[i].issued = write{}, c.queued
	})
	step(c.issued != write{}, "the forwarded write reaches the chunk server", func(s *state) {
		s.apply(&s.sessions[i].issued, s.guest.lease == 0 && s.guest.session == i+1)
	})
}

// apply is the chunk server's part. awaited: the guest still waits for the reply on this path.
func (s *state) apply(w *write, awaited bool) {
	if w.epoch >= s.fence {
		s.late = s.late || w.since < s.returned || s.barred && s.returned == s.fenced
		s.reordered = s.reordered || w.number < s.data
		if s.data = w.number; awaited && s.guest.sent {
			s.guest.acked, s.guest.sent = w.number, false
		}
	}
	*w = write{}
}

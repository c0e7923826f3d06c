package resume

import "pstorage/itest/model/search"

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(label search.Label, change func(*state)) {
		next := *s
		change(&next)
		out = append(out, search.Step[state]{Label: label, Next: next})
	}
	free := s.clients[0].lease == 0 && s.clients[1].lease == 0 // R1
	grants := free && max(s.epoch, s.skipped) < lastEpoch
	for i := range uint8(clients) {
		switch c := s.clients[i]; {
		case c.lease != 0:
			step(search.Say("client %d writes", i), func(s *state) { s.write(i) })
			step(search.Say("client %d loses its lease", i), func(s *state) { s.clients[i].lease, s.clients[i].wrote = 0, false })
			step(search.Say("client %d closes the file", i), func(s *state) { m.close(s, i) })
		case grants:
			step(search.Say("client %d takes the lease", i), func(s *state) { m.open(s, i) })
			step(search.Say("client %d is granted the lease, and does not hear of it", i), func(s *state) { m.grant(s, c.data, false) })
		}
	}
	if grants {
		step(search.Say("recovery takes the file over"), func(s *state) { m.grant(s, 0, true) })
	}
	switch {
	case s.recovered:
	case s.backup.epoch == 0:
		step(search.Say("a metadata server begins to lag"), func(s *state) { s.backup = s.record })
	case free:
		step(search.Say("the cluster is recovered from that server"), func(s *state) {
			s.skipped, s.record, s.backup, s.recovered = s.epoch, s.backup, record{}, true
		})
	}
	return out
}

// grant is what the metadata servers do. It returns the data epoch that the client is told.
func (m *Model) grant(s *state, resumes uint8, readOnly bool) uint8 {
	if s.skipped != 0 && m.Without != R18recovered {
		s.data, s.prior = 0, 0
	}
	s.epoch, s.skipped = max(s.epoch, s.skipped)+1, 0
	switch {
	case readOnly, resumes != 0 && resumes == s.data:
	case m.Without == R18grant:
		return s.epoch
	default:
		s.data, s.prior = s.epoch, s.data
	}
	return s.data
}

// open takes the lease. If the programs cannot go on, they get errors, and the file is closed.
func (m *Model) open(s *state, i uint8) {
	c := &s.clients[i]
	data := m.grant(s, c.data, false)
	c.lease = s.epoch
	if c.data != 0 && data != c.data && m.Without != R18compare {
		m.close(s, i)
		return
	}
	c.data = data
	if m.Without == R18grant && s.data == 0 {
		s.data = data
	}
}

func (s *state) write(i uint8) {
	s.clients[i].wrote = true
	if other := &s.clients[1-i]; other.data != 0 {
		other.outdated = true
	}
}

func (m *Model) close(s *state, i uint8) {
	c := &s.clients[i]
	unchanged := !c.wrote || m.Without == R18unchanged
	switch {
	case unchanged && (s.data == c.lease || m.Without == R18own):
		s.data, s.prior = s.prior, 0
	case !unchanged && m.Without == R18grant:
		s.data = c.data
	}
	*c = client{}
}

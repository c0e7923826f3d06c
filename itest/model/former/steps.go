package former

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
	switch s.phase {
	case whole:
		m.volumeSteps(s, step)
		step("the replica is dropped", m.drop)
	case dropped:
		m.volumeSteps(s, step)
		m.absenceSteps(s, step)
	case orphaned:
		step("the members are dropped by force, and the replica is salvaged", m.salvage)
		step("the administrator continues from the replica", func(s *state) { s.phase, s.before, s.lossShown = chosen, s.cached, true })
	case salvaged:
		step("the administrator restores the outdated layers", restore)
	}
	return out
}

func (m *Model) volumeSteps(s *state, step stepFunc) {
	if s.closed {
		step("the volume is opened", func(s *state) { s.closed, s.closedAt = false, s.closedAt && m.Without == FormerEpoch })
	} else {
		step("the holder flushes", flush)
		step("the holder closes the volume", func(s *state) { flush(s); s.closed = true })
	}
	if !s.closed && s.written < maxValue {
		step("the holder writes", func(s *state) {
			s.written++
			if s.truth[s.top] = s.written; s.phase == whole {
				s.cached[s.top] = s.written
			}
		})
	}
	if s.top < layers-1 {
		step("a snapshot is taken", func(s *state) { s.top++ })
	}
	for layer := range s.flushed {
		if !s.gone[layer] {
			step("a snapshot is deleted", func(s *state) { s.gone[layer] = true })
		}
	}
}

func flush(s *state) {
	if s.flushed = s.top; s.phase == whole {
		s.durable = s.cached
	}
}

func (m *Model) drop(s *state) {
	s.phase, s.complete, s.closedAt = dropped, s.flushed, s.closed
	if m.Without == FormerFlushed {
		s.complete = s.top
	}
}

func (m *Model) absenceSteps(s *state, step stepFunc) {
	step("the replica loses power", func(s *state) { s.cached = s.durable })
	step("a rebuild starts from scratch, and is aborted", func(s *state) { s.cached, s.durable, s.tampered = stack{}, stack{}, true })
	step("the members are lost", func(s *state) { s.phase = orphaned })
	if s.flushed > 0 && s.written < maxValue {
		step("a scrub rewrites the first snapshot", func(s *state) {
			s.written++
			if s.truth[0] = s.written; m.Without != FormerRewrite {
				s.complete, s.closedAt = 0, false
			}
		})
	}
}

func (m *Model) salvage(s *state) {
	s.phase, s.before = salvaged, s.cached
	kept := s.complete
	if s.closedAt {
		kept = layers
	}
	if s.tampered && m.Without != FormerSame {
		kept = 0
	}
	if kept > s.top {
		return
	}
	s.lossShown = true
	for layer := kept; layer < layers; layer++ {
		if m.Without != FormerAside {
			s.aside[layer] = s.cached[layer]
		}
		if m.Without != FormerMask {
			s.cached[layer] = absent
		}
	}
	if m.Without != FormerMask {
		s.cached[kept] = lost // it shows through, also in a layer that has absorbed this one
	}
}

func restore(s *state) {
	s.phase, s.lossShown = chosen, true
	masked := false
	for layer := range layers {
		if masked = masked || s.cached[layer] == lost; masked {
			s.cached[layer] = s.aside[layer]
		}
	}
}

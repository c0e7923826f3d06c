package standby

import (
	"fmt"

	"pstorage/itest/model/search"
)

// stepFunc adds a step of one host.
type stepFunc func(label string, change func(*state))

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	for h := range uint8(len(s.hosts)) {
		step := func(label string, change func(*state)) {
			next := *s
			change(&next)
			out = append(out, search.Step[state]{Label: search.Say(fmt.Sprintf("host %d: %s", h, label)), Next: next})
		}
		m.roleSteps(s, h, step)
		m.writeSteps(s, h, step)
		m.relaySteps(s, h, step)
	}
	return out
}

// executes reports whether a host's commands take effect.
func (m *Model) executes(s *state, h uint8) bool {
	return s.hosts[h].active && (s.hosts[h].leased || m.Without == ALUAowner)
}

// roleSteps lets a host take over at any time, even if the other one hangs and notices nothing.
func (m *Model) roleSteps(s *state, h uint8, step stepFunc) {
	if s.hosts[h].active {
		step("goes on standby", func(s *state) { s.hosts[h].active, s.hosts[h].leased = false, false })
		return
	}
	step("takes the lease, and becomes active", func(s *state) {
		s.hosts[h].active, s.hosts[h].leased, s.hosts[1-h].leased = true, true, false
		if m.Without != ALUAload {
			s.hosts[h].preempted = s.preempted
		}
		if s.write.host == h {
			s.write.current = false
		}
	})
}

func (m *Model) writeSteps(s *state, h uint8, step stepFunc) {
	accepts := m.executes(s, h) && !s.hosts[h].preempted
	switch w := s.write; {
	case !w.pending:
		step("a write is sent", func(s *state) { s.write = write{pending: true, host: h, current: true} })
	case w.host != h:
		if accepts {
			step("the initiator fails over, and writes newer data", func(s *state) { s.write.superseded = true })
		}
	case !accepts || !w.current && m.Without != ALUAproof:
		step("refuses the write", func(s *state) { s.write = write{} })
	default:
		step("executes the write", func(s *state) {
			if s.write = (write{}); w.superseded {
				s.fault = staleWrite
			} else if s.preempted {
				s.fault = preemptedWrite
			}
		})
	}
}

func (m *Model) relaySteps(s *state, h uint8, step stepFunc) {
	r := s.relay
	if m.executes(s, h) {
		step("registers the writer", func(s *state) { s.preempted, s.hosts[h].preempted, s.relay.superseded = false, false, r.refused })
	}
	switch {
	case r.phase == unsent:
		step("invites a relayed command", func(s *state) { s.relay = relay{phase: invited, host: h} })
	case r.host == h:
		m.ownerSteps(s, h, step)
	case r.phase == invited:
		step("relays PREEMPT", func(s *state) { s.relay.phase = sent })
	case r.expired || m.Without == ALUAwait:
		step("gets no reply, and answers BUSY", func(s *state) { s.relay.refused = true })
	}
}

func (m *Model) ownerSteps(s *state, h uint8, step stepFunc) {
	step("the invitation expires", func(s *state) { s.relay.expired = true })
	if s.relay.phase != sent {
		return
	}
	step("drops PREEMPT", func(s *state) { s.relay.phase = consumed })
	if m.executes(s, h) && (!s.relay.expired || m.Without == ALUAexpire) {
		step("commits PREEMPT", func(s *state) {
			if s.relay.phase, s.preempted, s.hosts[h].preempted = consumed, true, true; s.relay.superseded {
				s.fault = latePreempt
			}
		})
	}
}

package attach

import "pstorage/itest/model/search"

// Failover models a client that leaves a forwarding front end while its write is unanswered, and
// writes newer data through the holder. It leaves in one of three ways, with a rule for each:
//   - It closes its connection, and the front end notices (R20abandon).
//   - It names the connection to the holder (R20replace).
//   - It times out while the front end is cut off, or waits for the successor of a failed holder
//     (R20doubt). This is the only assumption about time: the silence has been noticed by then.
type Failover struct{ Without Rule }

// failover is the state of a Failover. The old write is the only one that the front end ever has.
type failover struct {
	// The client.
	unread, left, rewritten bool
	// The forwarding front end.
	pending, abandoned, connected, local bool
	// The network between the front ends.
	inTransit, cut bool
	// The holder.
	reading, issued, replaced, silent, contested, closed, failed bool

	overwritten bool
}

// Start returns a state in which the old write is on its way to the forwarding front end.
func (m *Failover) Start() failover { return failover{unread: true, connected: true, reading: true} }

// Violation says what is wrong with a state.
func (m *Failover) Violation(s *failover) string {
	if s.overwritten {
		return "a write of a connection that its client has left overwrites a later one"
	}
	return ""
}

// Steps appends everything that can happen in a state.
func (m *Failover) Steps(s *failover, out []search.Step[failover]) []search.Step[failover] {
	step := func(possible bool, label string, change func(*failover)) {
		if possible {
			next := *s
			change(&next)
			out = append(out, search.Step[failover]{Label: search.Say(label), Next: next})
		}
	}
	step(!s.cut, "the front end is cut off", func(s *failover) { s.cut = true })
	step(s.cut, "the network returns", func(s *failover) { s.cut = false })
	m.clientSteps(s, step)
	m.forwarderSteps(s, step)
	m.holderSteps(s, step)
	return out
}

type failoverStepper func(possible bool, label string, change func(*failover))

func (m *Failover) clientSteps(s *failover, step failoverStepper) {
	mayLeave := !s.left && !s.closed
	step(mayLeave, "the client closes its connection", func(s *failover) {
		if s.left = true; m.Without != R20abandon {
			s.abandoned, s.connected, s.inTransit = true, false, false
		}
	})
	step(mayLeave, "the client replaces its connection at the holder", func(s *failover) {
		if s.left = true; m.Without != R20replace {
			s.replaced, s.reading = true, false
		}
	})
	step(mayLeave && s.cut, "the client times out and writes through the holder", func(s *failover) {
		s.left, s.silent, s.contested = true, true, m.Without != R20doubt
	})
	step(!s.left && s.failed && !s.local, "the client times out and writes through a new holder", func(s *failover) {
		s.left, s.silent, s.rewritten = true, true, true
	})
	// The holder does not start a write while an overlapping one is in flight (R3).
	step(s.left && !s.closed && !s.issued, "the newer write takes effect", func(s *failover) { s.rewritten = true })
}

func (m *Failover) forwarderSteps(s *failover, step failoverStepper) {
	wanted := s.pending && !s.abandoned
	step(s.unread, "the front end receives the write", func(s *failover) { s.unread, s.pending = false, true })
	step(wanted && s.connected, "the front end forwards the write", func(s *failover) { s.inTransit = true })
	step(wanted && s.local, "the front end writes under its own lease", func(s *failover) { s.overwritten = s.rewritten })
	step(!s.cut && !s.closed && !s.issued, "the front end begins a session", func(s *failover) {
		s.abandoned = s.abandoned || s.replaced || s.contested
		s.connected, s.reading, s.inTransit, s.silent, s.contested = true, true, false, false, false
	})
	step(!s.cut && s.closed && !s.local, "the front end takes the lease", func(s *failover) {
		missedReplacement := s.replaced && !s.reading // its session has ended without a goodbye
		wasCutOff := s.silent && m.Without != R20doubt
		s.abandoned = s.abandoned || missedReplacement || wasCutOff
		s.local, s.connected = true, false
	})
}

func (m *Failover) holderSteps(s *failover, step failoverStepper) {
	accepts := s.reading && !s.contested && !s.closed
	step(s.inTransit && !s.cut && accepts, "the holder issues the write", func(s *failover) { s.inTransit, s.issued = false, true })
	step(s.issued, "the old write takes effect", func(s *failover) { s.issued, s.overwritten = false, s.rewritten })
	step(!s.closed && !s.issued, "the holder closes the volume", func(s *failover) { s.closed = true })
	// The next lease fences the write that it has issued (R5).
	step(!s.closed, "the holder fails", func(s *failover) { s.closed, s.failed, s.issued = true, true, false })
}

// Prune leaves a state as it is.
func (m *Failover) Prune(*failover) {}

// Canonical leaves a state as it is.
func (m *Failover) Canonical(*failover) {}

func (s *failover) pack(p *search.Packer) {
	for _, f := range []*bool{&s.unread, &s.left, &s.rewritten, &s.pending, &s.abandoned, &s.connected, &s.local, &s.inTransit, &s.cut,
		&s.reading, &s.issued, &s.replaced, &s.silent, &s.contested, &s.closed, &s.failed, &s.overwritten} {
		p.Flag(f)
	}
}

// Encode packs a state.
func (m *Failover) Encode(s *failover) search.Key {
	var p search.Packer
	s.pack(&p)
	return p.Key()
}

// Decode unpacks a state.
func (m *Failover) Decode(k search.Key) (s failover) {
	s.pack(search.Unpack(k))
	return s
}

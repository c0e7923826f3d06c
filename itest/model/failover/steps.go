package failover

import "pstorage/itest/model/search"

type steps = []search.Step[state]

func step(next state, out steps, format string, args ...uint8) steps {
	return append(out, search.Step[state]{Label: search.Say(format, args...), Next: next})
}

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out steps) steps {
	out = m.tick(s, out)
	out = m.elect(s, out)
	out = m.daemon(s, out)
	if !s.node.hung {
		out = m.heartbeat(s, out)
		out = m.send(s, out)
		out = m.take(s, out)
		out = m.confirmed(s, out)
	}
	out = m.receive(s, out)
	out = m.plan(s, out)
	out = m.stale(s, out)
	out = m.move(s, out)
	return m.volumes(s, out)
}

func less(v *uint8) {
	if *v > 0 {
		*v--
	}
}

// tick: time passes for everybody.
func (m *Model) tick(s *state, out steps) steps {
	next := *s
	n := &next.node
	less(&n.lease)
	if m.Without != R17lifetime {
		less(&n.addr)
	}
	m.give(n)
	for k := range n.messages {
		if n.messages[k].stream != 0 {
			n.messages[k].age = min(n.messages[k].age+1, hold)
		}
	}
	if n.answer.stream != 0 {
		n.answer.age = min(n.answer.age+1, hold)
	}
	less(&next.view.leaseLeft)
	less(&next.contact)
	less(&next.cutOff)
	less(&next.held)
	less(&next.left)
	if next.renewal.is != none {
		next.renewal.age = min(next.renewal.age+1, volumeHold)
	}
	return step(next, out, "time passes")
}

// give has the daemon remove the address if its lease is over.
func (m *Model) give(n *node) {
	if n.lease == 0 && !n.hung && n.term != 0 && m.Without != R16hold {
		n.addr = 0
	}
}

// elect: another metadata server leads. It knows the log, and when its voters last had contact with
// the leader before. An entry that was not committed yet is lost, or not.
func (m *Model) elect(s *state, out steps) steps {
	if s.elections == 0 {
		return out
	}
	next := *s
	next.elections--
	next.term++
	next.view, next.proposed, next.before = view{leaseLeft: s.contact}, false, s.other
	next.contact, next.cutOff = 0, 0
	switch m.Without {
	case R16begin:
		next.view.leaseLeft = 0
	case R16voters:
		next.view.leaseLeft = s.cutOff
	}
	out = step(next, out, "another metadata server leads")
	if s.proposed {
		next.other = !s.other
		out = step(next, out, "another metadata server leads, and commits that")
	}
	return out
}

// daemon: the daemon hangs, goes on, or is restarted.
func (m *Model) daemon(s *state, out steps) steps {
	next := *s
	switch {
	case s.node.hung:
		next.node.hung = false
		m.give(&next.node)
		return step(next, out, "the node goes on")
	case s.hangs > 0:
		next.hangs--
		next.node.hung = true
		out = step(next, out, "the node hangs")
	}
	if s.restarts > 0 {
		next = *s
		next.restarts--
		next.node = node{addr: s.node.addr, stream: s.node.stream}
		out = step(next, out, "the daemon is restarted")
	}
	if s.node.term == 0 && s.node.addr > 0 {
		next = *s
		next.node.addr = 0
		out = step(next, out, "the node removes the address that was left")
	}
	return out
}

// heartbeat: the node opens a stream to the leader, and forgets the one before.
func (m *Model) heartbeat(s *state, out steps) steps {
	if int(s.node.stream) >= m.Streams {
		return out
	}
	next := *s
	n := &next.node
	n.stream, n.term, n.taken, n.answer = n.stream+1, s.term, 0, confirmation{}
	at := n.stream % 2
	n.messages[at], n.orders[at] = message{}, orders{}
	return step(next, out, "the node opens a stream to metadata server %d", s.term)
}

// send: the node renews its lease and reports.
func (m *Model) send(s *state, out steps) steps {
	n := &s.node
	if n.term == 0 || n.messages[n.stream%2].stream != 0 {
		return out
	}
	next := *s
	next.node.messages[n.stream%2] = message{stream: n.stream, empty: !n.serves && (n.addr == 0 || m.Without == R17left), taken: n.taken}
	return step(next, out, "the node renews its lease")
}

// receive: a message reaches whom it was sent to, or is lost with its stream.
func (m *Model) receive(s *state, out steps) steps {
	for k, a := range s.node.messages {
		if a.stream == 0 {
			continue
		}
		next := *s
		n, v := &next.node, &next.view
		n.messages[k] = message{}
		switch present := a.stream == n.stream; {
		case present && n.term != s.term: // a leader of before: it cannot prove that it leads
			if m.Without == R16verify {
				n.answer = confirmation{stream: a.stream, age: a.age}
			}
			out = step(next, out, "the metadata server that leads no more has a message of the node")
		case !present && (n.term != s.term || a.stream < v.stream):
			out = step(next, out, "a message of an old stream is not read")
		default:
			m.deliver(&next, a)
			if present {
				n.answer = confirmation{stream: a.stream, age: a.age, after: v.number}
				if s.elections > 0 { // the proof that it leads is a contact with a quorum
					next.contact = lease
				}
			}
			out = step(next, out, "the leader hears of the node")
		}
	}
	return out
}

// hear: the leader has a message, and sends new orders if there are any.
func (m *Model) deliver(s *state, a message) {
	v := &s.view
	if a.stream > v.stream {
		v.stream, v.number = a.stream, 0
	}
	v.leaseLeft, v.empty, v.taken = lease, a.empty, a.taken
	m.order(s)
}

// order sends the node its orders if they differ from the last ones.
func (m *Model) order(s *state) {
	v := &s.view
	serve := !s.other && !v.plan && !s.proposed
	if v.stream == 0 || v.number > 0 && v.serve == serve {
		return
	}
	v.number, v.serve = v.number+1, serve
	s.node.orders[v.stream%2] = orders{v.stream, v.number, serve}
}

// plan: the leader begins a planned move, or gives it up.
func (m *Model) plan(s *state, out steps) steps {
	if s.other || s.proposed || !s.view.plan && s.plans == 0 {
		return out
	}
	next := *s
	if next.view.plan = !s.view.plan; s.view.plan {
		m.order(&next)
		return step(next, out, "the leader lets the node serve on")
	}
	next.plans--
	m.order(&next)
	return step(next, out, "the leader has the node hand over")
}

// stale: a leader that was deposed, and does not know it, orders what held in its time.
func (m *Model) stale(s *state, out steps) steps {
	n := &s.node
	if m.Without != R16proof || n.term == 0 || n.term == s.term || s.before || n.taken > 2 {
		return out
	}
	next := *s
	next.node.orders[n.stream%2] = orders{n.stream, n.taken + 1, true}
	return step(next, out, "the metadata server that leads no more has the node serve")
}

// take: the node gets orders.
func (m *Model) take(s *state, out steps) steps {
	for k, o := range s.node.orders {
		if o.stream == 0 {
			continue
		}
		next := *s
		n := &next.node
		n.orders[k] = orders{}
		if n.term == 0 || o.stream != n.stream && m.Without != R16stream {
			out = step(next, out, "orders of an old stream are not read")
			continue
		}
		if o.stream == n.stream {
			n.taken = o.number
		}
		left := m.Without == R17left && !n.serves // and not known to the daemon
		if n.serves = o.serve; !o.serve {
			if !left {
				n.addr = 0
			}
			out = step(next, out, "the node stops")
			continue
		}
		n.refresh()
		out = step(next, out, "the node serves")
	}
	return out
}

// refresh gives the interface the address for as long as the node's lease lasts.
func (n *node) refresh() {
	if n.serves && n.lease > 0 {
		n.addr = n.lease
	}
}

// confirmed: the node hears that its lease was renewed.
func (m *Model) confirmed(s *state, out steps) steps {
	c := s.node.answer
	if c.stream == 0 || m.Without != R16first && s.node.taken < c.after {
		return out
	}
	next := *s
	n := &next.node
	n.answer = confirmation{}
	left := hold - c.age
	if m.Without == R16sent {
		left = hold
	}
	if n.lease == 0 && left > 0 { // it lives again
		next.held = 0
		next.renewal.outdated = next.renewal.is != none
	}
	n.lease = max(n.lease, left)
	n.refresh()
	return step(next, out, "the node's lease is renewed")
}

// move: the leader proposes an entry by which the resource goes to the other node, or comes back,
// and the entry is committed.
func (m *Model) move(s *state, out steps) steps {
	next := *s
	if s.proposed {
		next.proposed, next.other, next.view.plan = false, !s.other, false
		m.order(&next)
		if next.other {
			return step(next, out, "the resource goes to the other node")
		}
		return step(next, out, "the resource comes back")
	}
	v := &s.view
	told := v.number > 0 && !v.serve
	stopped := told && v.empty && (v.taken >= v.number || m.Without == R16orders)
	if s.moves == 0 || !s.other && v.leaseLeft > 0 && !stopped && !(told && m.Without == R16stopped) {
		return out
	}
	next.moves--
	next.proposed = true
	m.order(&next)
	return step(next, out, "the leader proposes a move")
}

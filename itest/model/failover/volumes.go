package failover

// volumes: a client on the node uses the volume, and another client wants it. Package replication
// explores what happens at the chunk servers then.
func (m *Model) volumes(s *state, out steps) steps {
	if m.Grants == 0 {
		return out
	}
	out = m.renew(s, out)
	return m.grant(s, out)
}

// renew: the holder renews its lease on the volume.
func (m *Model) renew(s *state, out steps) steps {
	next := *s
	switch s.renewal.is {
	case none:
		if s.node.hung {
			return out
		}
		next.renewal = renewal{is: asked}
		return step(next, out, "the holder renews its lease on the volume")
	case asked:
		if next.renewal.is = refused; !s.over && !m.taken(s) {
			next.renewal.is, next.left = granted, volumeLife
		}
		return step(next, out, "the leader hears of the holder")
	}
	next.renewal = renewal{}
	if s.renewal.is == granted && (!s.renewal.outdated || m.Without == R1revived) {
		next.held = max(next.held, volumeHold-s.renewal.age)
	}
	return step(next, out, "the holder has the answer")
}

// taken tells whether the leader refuses a renewal, since another client is getting the volume.
func (m *Model) taken(s *state) bool {
	return s.getting && (m.Without != R1taken || m.expired(s))
}

// expired tells whether the leader counts the holder's lease as over: with that of its node.
func (m *Model) expired(s *state) bool { return s.left == 0 || s.view.leaseLeft == 0 }

// grant: another client gets the lease, in two steps, as the entry has to be committed.
func (m *Model) grant(s *state, out steps) steps {
	next := *s
	switch {
	case s.getting:
		next.getting, next.over = false, true
		return step(next, out, "another client has the volume")
	case s.grants > 0 && m.expired(s):
		next.grants--
		next.getting = true
		return step(next, out, "another client is getting the volume")
	}
	return out
}

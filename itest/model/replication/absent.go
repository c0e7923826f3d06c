package replication

// absent returns the in-sync members that are down.
func (s *State) absent() (down mask) {
	for j, v := range s.servers {
		if s.insync.has(j) && !v.up {
			down |= bit(j)
		}
	}
	return down
}

// dropAbsent removes the members that are down from a crashed chunk, before any source is cleared
// (R6leave). A trial must have shown that server j can do without them (R6trial). There is no time,
// so that may happen at once. Only unflushed writes that all others have lost are forgiven.
func (t *turn) dropAbsent(j int) {
	v := t.s.servers[j]
	proven := !t.needsWorse(j) && (v.torn == 0 && !v.bad || t.copyOf(j) >= 0)
	if !proven && !t.off(R6trial) {
		return
	}
	n := *t.s
	n.insync, n.unverified = n.insync&^t.s.absent(), n.unverified&^t.s.absent()
	n.version++
	if t.s.hasGoodCopy() && !n.hasGoodCopy() {
		n.fault = givenUpEarly
	}
	n.forgive()
	t.then(n, "the MDS drops the members that are down, after a trial of server %d", uint8(j))
}

// hasGoodCopy reports whether the block of some in-sync member matches its checksum.
func (s *State) hasGoodCopy() bool {
	for j, v := range s.servers {
		if s.insync.has(j) && !v.bad && v.torn == 0 && !v.erased[s.top] {
			return true
		}
	}
	return false
}

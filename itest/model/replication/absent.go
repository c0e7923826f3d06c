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
	proven := !t.needsWorse(j) && (v.torn == 0 && !v.bad || t.copyOf(j) >= 0 || t.corroborated(j))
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

// corroborated reports whether another member or a note can show that a client wrote the data of a
// block that fails its checksum. That may be so for any torn block. It is so for a damaged one only
// if two disks can produce the same wrong data, which the design assumes that they cannot.
func (t *turn) corroborated(j int) bool {
	if v := t.s.servers[j]; !v.bad {
		return v.torn != 0
	}
	for k, w := range t.s.servers {
		if t.RotsAlike && k != j && t.s.insync.has(k) && w.up && w.bad {
			return true
		}
	}
	return false
}

// hasGoodCopy reports whether some in-sync member has data that clients wrote. If its block is
// torn, clear checks that neither version is too old.
func (s *State) hasGoodCopy() bool {
	for j, v := range s.servers {
		if s.insync.has(j) && !v.bad && !v.erased[s.top] {
			return true
		}
	}
	return false
}

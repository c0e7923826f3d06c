package replication

// needsCopy reports whether a chunk would have a single copy without this unverified member, which
// has every flushed write (R6keep).
func (s *State) needsCopy(j int) bool {
	v := &s.servers[j]
	return v.isIntactAfterCrash() && s.soundMembers() < 2
}

func (v *server) isIntactAfterCrash() bool {
	crashed := v.unverified == processDied || v.unverified == machineDied
	return v.up && v.has && crashed && !v.lacksFile()
}

// hasFollowerAfterLoss reports whether a member has yet to catch up after a recorded loss. A write
// that is acknowledged now was applied before that loss, so its flush fails, and nothing vouches
// for it until it is read.
func (s *State) hasFollowerAfterLoss() bool {
	for j, v := range s.servers {
		if s.insync.has(j) && v.lossRecorded {
			return true
		}
	}
	return false
}

func (s *State) soundMembers() (n int) {
	for j, v := range s.servers {
		if s.insync.has(j) && v.up && v.unverified == sound {
			n++
		}
	}
	return n
}

// catchUp makes an unverified member equal to a sound one, while it stays a member. It is dropped
// only if that takes too long, which counts against Bounds.Drops.
func (t *turn) catchUp(j int) {
	t.renew(j)
	for k := range t.s.servers {
		if t.s.insync.has(k) && t.answers(k) && k != j {
			t.catchUpWith(j, k)
		}
	}
	if n := *t.s; int(n.used.drops) < t.Drops {
		n.used.drops++
		n.leave(j)
		t.then(n, "the MDS gives up on unverified server %d", uint8(j))
	}
}

// renew raises the version above all that the member has acknowledged writes under, and to that of
// a source which was just cleared.
func (t *turn) renew(j int) {
	needed := !t.s.servers[j].renewed && !t.off(R6renew)
	for k, v := range t.s.servers {
		needed = needed || t.s.insync.has(k) && v.version > t.s.version
	}
	if n := *t.s; needed {
		n.version++
		for k, v := range n.servers {
			n.servers[k].renewed = n.insync.has(k) && v.isIntactAfterCrash()
		}
		t.then(n, "the MDS raises the version to %d for unverified server %d", n.version, uint8(j))
	}
}

// catchUpWith bumps the source, copies its block, or admits the member, whichever is next. Faults
// can come between any two of these steps.
func (t *turn) catchUpWith(j, k int) {
	n := *t.s
	v, source := &n.servers[j], &n.servers[k]
	renewed := v.renewed || t.off(R6renew)
	switch {
	case !renewed || source.version > n.version || source.bad:
	case source.version < n.version:
		source.version = n.version
		t.then(n, "the MDS bumps server %d to version %d", uint8(k), n.version)
	case !t.off(R6compare) && (v.value != source.value || v.torn != 0 || v.bad):
		for l, id := range source.value {
			if t.Journal && v.value[l] != id {
				v.journal(l, id)
			}
		}
		v.value, v.torn, v.tornLayer, v.bad = source.value, 0, 0, false
		t.then(n, "unverified server %d copies the block of server %d", uint8(j), uint8(k))
	default:
		v.sync(t.Journal)
		v.synced = v.value
		v.unverified, v.version = sound, n.version
		v.lossRecorded, v.renewed = false, false
		n.unverified = n.unverified.without(j)
		t.then(n, "server %d has caught up with server %d", uint8(j), uint8(k))
	}
}

// droppedNeededCopy reports whether a chunk has a single member although nothing required the drop
// of a replica with every flushed write.
func (s *State) droppedNeededCopy() bool {
	if s.used.drops > 0 || s.insync&(s.insync-1) != 0 {
		return false
	}
	for j := range s.servers {
		if !s.insync.has(j) && s.servers[j].isIntactAfterCrash() {
			return true
		}
	}
	return false
}

package replication

// drop removes server j from the members, if the rules allow it (R4lastgood).
func (t *turn) drop(n *State, j int) bool {
	if n.sync.has(j) {
		n.sync = n.sync.without(j)
		n.version++
		return true
	}
	rest := n.insync.without(j)
	if !n.insync.has(j) || rest == 0 || !n.goodBeside(j) && !(t.off(R4lastgood) && rest&^n.unverified != 0) {
		return false
	}
	n.leave(j)
	return true
}

func (s *State) leave(j int) {
	s.insync, s.unverified = s.insync.without(j), s.unverified.without(j)
	s.version++
}

// goodBeside reports whether another in-sync replica is up and sound.
func (s *State) goodBeside(j int) bool {
	for k := range s.servers {
		if k != j && s.insync.has(k) && s.servers[k].up && s.servers[k].unverified == sound {
			return true
		}
	}
	return false
}

// resolveUnverified decides about an in-sync replica whose server is up, and which may be damaged
// or lack data (R6).
func (t *turn) resolveUnverified(j int) {
	if t.s.servers[j].unverified == sound || !t.s.insync.has(j) || t.verifying() {
		return
	}
	n := *t.s
	switch {
	case n.goodBeside(j) && t.CatchUps && n.needsCopy(j) && !t.off(R6keep):
		t.catchUp(j)
	case n.goodBeside(j), t.off(R6confirm) && n.insync&^n.unverified != 0:
		n.leave(j)
		t.then(n, "the MDS drops unverified server %d", uint8(j))
	case t.mayBeSource(j):
		t.chooseSource(j)
	}
}

// mayBeSource reports whether a replica is among the best of the members that are up, which are all
// unverified (R6prefer). One that lacks a file ranks below all others (R6last).
func (t *turn) mayBeSource(j int) bool {
	v := &t.s.servers[j]
	for k, w := range t.s.servers {
		switch {
		case !t.s.insync.has(k) || !w.up || w.unverified == failed:
		case v.lacksFile() != w.lacksFile() && !t.off(R6last):
			if v.lacksFile() {
				return false
			}
		case w.unverified < v.unverified && !t.off(R6prefer):
			return false
		}
	}
	return v.unverified != failed && v.has
}

// chooseSource first ends a rebuild in progress: its target may have read data that the unverified
// replicas have lost since (R7source).
func (t *turn) chooseSource(j int) {
	switch {
	case t.s.sync != 0 && !t.off(R7source):
		n := *t.s
		n.sync, n.version = 0, n.version+1
		t.then(n, "the MDS ends the rebuild: it needs a source among unverified replicas")
	case t.s.absent() != 0 && !t.off(R6leave):
		t.dropAbsent(j)
	default:
		t.announceLoss(j)
		t.clear(j)
	}
}

// announceLoss commits the loss of a future source, and notifies the members (R9early).
func (t *turn) announceLoss(j int) {
	if !t.Losses || !t.losesWrites(j) || t.s.servers[j].lossRecorded {
		return
	}
	n := *t.s
	n.noteLoss(true)
	for k := range n.servers {
		n.servers[k].lossRecorded = n.insync.has(k)
	}
	t.then(n, "the MDS records the loss before it verifies server %d", uint8(j))
}

// clear makes an unverified replica the source. It is then sound, synced, and at the next version,
// so that it serves no client before the others have caught up or left. Earlier records of its
// journal do not count any more.
func (t *turn) clear(j int) {
	for _, block := range t.repaired(j) {
		n := *t.s
		v := &n.servers[j]
		v.value, v.torn, v.tornLayer = block, 0, 0
		t.restoreFiles(&n, j)
		if t.s.absent() != 0 { // only without R6leave
			n.floor = n.safe
		}
		if v.bad && t.off(R6other) && t.copyOf(j) >= 0 {
			n.fault = damageBelieved
		}
		if n.rank(v.value.visible()) < n.rank(n.floor) {
			n.fault = sourceLost
		}
		if t.losesWrites(j) {
			n.noteLoss(t.Losses && !v.lossRecorded)
			n.spoilt = n.spoilt || n.top != 0 && !n.shown
		}
		v.bad, v.unverified, v.role, v.lossRecorded = false, sound, member, false
		v.synced = v.value
		v.newLife()
		n.unverified = n.unverified.without(j)
		if v.version = n.version; n.insync != bit(j) {
			v.version++
		}
		t.then(n, "the MDS makes unverified server %d the source", uint8(j))
	}
}

// noteLoss records that unflushed data are lost, with a new version. Acknowledgements under the old
// version that a client has yet to receive do not count any more (R4acks).
func (s *State) noteLoss(counted bool) {
	if counted {
		s.losses++
		s.version++
	}
}

// repaired returns the possible contents of the source's block after its verification. If the block
// matches its checksum, it stays. If not, it takes the copy of another unverified replica that
// matches, and that has lost no more than the source (R6copy, R6other). If there is none, it keeps
// its bytes: old, new, or mixed.
func (t *turn) repaired(j int) []block {
	v := t.s.servers[j]
	if v.torn == 0 && !v.bad {
		return []block{v.value}
	}
	if k := t.copyOf(j); k >= 0 && !t.off(R6other) {
		return []block{t.s.servers[k].value}
	}
	if v.torn == 0 {
		return []block{v.value}
	}
	after := v.value
	after[v.tornLayer] = v.torn
	return []block{v.value, after}
}

// copyOf returns an unverified replica whose copy of the block may replace the source's, or -1.
func (t *turn) copyOf(j int) int {
	v := &t.s.servers[j]
	for k, w := range t.s.servers {
		if k == j || !t.s.insync.has(k) || !w.up || !w.has || w.torn != 0 || w.bad || w.lacksFile() || w.unverified == failed {
			continue
		}
		if w.unverified <= v.unverified || t.off(R6copy) {
			return k
		}
	}
	return -1
}

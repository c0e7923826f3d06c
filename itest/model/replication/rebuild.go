package replication

// rebuild adds the next step of the rebuild in progress, or the beginning of one (R7). A rebuild
// may break off after any step.
func (t *turn) rebuild() {
	r := t.s.rebuild
	j := int(r.target)
	switch {
	case r.phase == noRebuild:
		t.beginRebuild()
		return
	case r.phase > begun && !t.s.sync.has(j):
		n := *t.s
		n.rebuild = rebuild{}
		t.then(n, "the rebuild is off")
		return
	case r.phase == begun:
		t.join(j)
	case r.phase == joined:
		t.bumpAll(j)
	case t.s.servers[j].up:
		t.pull(j)
	}
	if r.phase == synchronous { // the target may be down by now, but it has synced
		t.promote(j)
	}
	if n := *t.s; r.phase > begun && t.drop(&n, j) {
		n.rebuild = rebuild{}
		t.then(n, "the MDS gives the rebuild up")
	}
}

// mayRebuild reports whether no client has the lease that has yet to fence and reconcile (R7lease).
func (t *turn) mayRebuild() bool {
	return !t.verifying() && (t.s.reconciled == t.s.epoch || t.off(R7lease))
}

// beginRebuild makes a server prepare. A server carries out commands in order, so an earlier
// removal is complete by then (R12prepare).
func (t *turn) beginRebuild() {
	if int(t.s.used.rebuilds) >= t.Rebuilds || !t.mayRebuild() {
		return
	}
	for j := range t.s.servers {
		if !t.s.servers[j].up || (t.s.insync | t.s.sync).has(j) || t.s.removing.has(j) && !t.off(R12prepare) {
			continue
		}
		n := *t.s
		n.used.rebuilds++
		n.rebuild = rebuild{phase: begun, target: uint8(j)}
		if t.off(R7prepare) {
			n.version++
			n.sync |= bit(j)
		} else {
			t.prepare(&n, j, n.version+1)
		}
		t.then(n, "the MDS begins to rebuild on server %d", uint8(j))
	}
}

// prepare makes a server ready to take writes of a version or later. They go on top of what it has,
// unless that is damaged (R10base).
func (t *turn) prepare(n *State, j int, version uint8) {
	v := &n.servers[j]
	if n.corrupt.has(j) && !t.off(R10base) {
		v.value, v.bad = block{}, false
		n.corrupt = n.corrupt.without(j)
	}
	v.has, v.role, v.unverified, v.open = true, prepared, sound, false
	v.torn, v.tornLayer, v.fresh = 0, 0, [layers]bool{}
	v.version, v.fence = version, max(v.fence, n.epoch)
	v.newLife()
}

// join makes the target a syncing replica, after it has prepared (R7prepare).
func (t *turn) join(j int) {
	n := *t.s
	v := &n.servers[j]
	n.rebuild.phase = joined
	switch {
	case t.off(R7prepare):
		if v.up {
			t.prepare(&n, j, n.version)
			t.then(n, "server %d prepares", uint8(j))
		}
	case v.version == n.version+1 && v.role == prepared && t.mayRebuild():
		n.version++
		n.sync |= bit(j)
		t.then(n, "the MDS makes server %d a syncing replica, version %d", uint8(j), n.version)
	default:
		n.rebuild = rebuild{}
		t.then(n, "the rebuild is off: version, lease or target have moved on")
	}
}

// bumpAll bumps the version of the in-sync replicas, so that they refuse a writer with the old map
// (R7bump). With Bounds.Replaces, it does not wait for those that are down (R7keep).
func (t *turn) bumpAll(j int) {
	r := t.s.rebuild
	for k, v := range t.s.servers {
		if t.s.insync.has(k) && !r.bumped.has(k) && v.up && v.unverified == sound {
			n := *t.s
			n.servers[k].version = max(v.version, n.version)
			n.rebuild.bumped |= bit(k)
			t.then(n, "the MDS bumps server %d to version %d", uint8(k), n.version)
		}
	}
	left := t.s.insync &^ r.bumped
	if t.Replaces && r.bumped != 0 {
		left &^= t.s.absent()
	}
	if left == 0 || t.off(R7bump) {
		n := *t.s
		n.rebuild.phase, n.rebuild.bumped = mayPull, 0
		t.then(n, "server %d may pull", uint8(j))
	}
}

// pull is the target's part: it reads from a source, writes what the client has not written
// meanwhile (R7fresh), and syncs.
func (t *turn) pull(j int) {
	n := *t.s
	r, v := &n.rebuild, &n.servers[j]
	switch r.phase {
	case mayPull:
		for k := range t.s.servers {
			w := &t.s.servers[k]
			bumped := w.version >= v.version || t.off(R7bump)
			if t.s.insync.has(k) && t.answers(k) && !w.bad && bumped {
				if r.buffer, r.phase = w.value, read; t.Copies {
					r.bumped = bit(k)
				}
				t.then(n, "server %d reads from server %d", uint8(j), uint8(k))
			}
		}
	case read:
		for l, id := range r.buffer {
			if (!v.fresh[l] || t.off(R7fresh)) && v.value[l] != id {
				v.value[l], v.bad = id, false
			}
		}
		r.phase, r.buffer = written, block{}
		t.then(n, "server %d writes what it has read", uint8(j))
	case written:
		v.synced, v.open = v.value, v.open || !t.off(R7open)
		r.phase = synchronous
		for k, w := range t.s.servers {
			if !t.answers(k) || w.version != v.version || w.open && !t.off(R7clean) {
				r.bumped = r.bumped.without(k)
			}
		}
		t.then(n, "server %d syncs", uint8(j))
	}
}

// promote makes the target an in-sync replica. Its chunk stays open until the holder marks it
// clean, unless it is an unwritten copy of a clean source (R7clean, R7unwritten).
func (t *turn) promote(j int) {
	n := *t.s
	v := &n.servers[j]
	n.insync |= bit(j)
	n.sync = n.sync.without(j)
	if v.up && n.rebuild.bumped != 0 && (v.fresh == [layers]bool{} || t.off(R7unwritten)) {
		v.open = false
	}
	n.rebuild = rebuild{}
	v.fresh = [layers]bool{}
	if v.role = member; v.bad && n.corrupt.has(j) {
		n.fault = damageRebuilt
	}
	t.then(n, "server %d is in sync", uint8(j))
}

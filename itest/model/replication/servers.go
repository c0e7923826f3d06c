package replication

// deliver makes a server apply a message. The answer may be lost. A lost message is one that is
// never delivered. A write may bypass the journal if that has no record of the block (Jbypass).
func (t *turn) deliver(k int) {
	n := *t.s
	m := n.net[k]
	n.net[k] = message{}
	if !t.admits(m) {
		return
	}
	t.tear(n, m)
	if b := n; t.Bypass && (b.servers[m.to].log.record[m.layer] == 0 || t.off(Jbypass)) {
		b.servers[m.to].apply(m, false)
		b.servers[m.to].bypassed = !t.off(Jflush)
		t.answer(b, m, "server %d applies %d (version %d) and bypasses its journal")
	}
	n.servers[m.to].apply(m, t.Journal)
	t.answer(n, m, "server %d applies %d (version %d)")
}

// answer adds the steps in which the answer to an applied write is lost, and in which it arrives.
func (t *turn) answer(n State, m message, step string) {
	t.then(n, step+", the answer is lost", m.to, m.id, m.version)
	c := &n.clients[m.from]
	if c.epoch != m.epoch || c.write != m.id {
		return
	}
	c.acks |= bit(int(m.to))
	c.dirty |= bit(int(m.to))
	t.then(n, step, m.to, m.id, m.version)
}

// admits reports whether a server accepts a write, by epoch and version (R2version, R5fence).
func (t *turn) admits(m message) bool {
	v := &t.s.servers[m.to]
	return t.answers(int(m.to)) && v.role != stale && t.fenced(int(m.to), m.epoch) && (m.version == v.version || t.off(R2version))
}

func (v *server) apply(m message, journal bool) {
	v.open, v.bad = true, false
	v.value[m.layer] = m.id
	if v.role == prepared {
		v.fresh[m.layer] = true
	}
	if journal {
		v.journal(int(m.layer), m.id)
	}
}

// journal writes a record of a block before the block changes.
func (v *server) journal(layer int, id uint8) {
	v.log.record[layer], v.log.stale[layer] = id+1, false
}

// tear makes the process die in the middle of a write. With a journal that has no effect: a record
// is complete, or does not count.
func (t *turn) tear(n State, m message) {
	j := int(m.to)
	if !t.Torn || t.Journal || int(n.used.crashes) >= t.Crashes || n.servers[j].role != member {
		return
	}
	v := &n.servers[j]
	v.open, v.torn, v.tornLayer = true, m.id, m.layer
	n.used.crashes++
	n.crash(j)
	t.then(n, "server %d's process crashes while it applies %d", m.to, m.id)
}

// crash ends a server's process. Messages on their way to it are lost.
func (s *State) crash(j int) {
	v := &s.servers[j]
	v.up, v.lossRecorded, v.renewed = false, false, false
	if v.open {
		v.unverified = max(v.unverified, processDied)
	}
	s.removing = s.removing.without(j)
	s.forget(func(m message) bool { return int(m.to) == j })
}

// server adds what a server does by itself, and the faults that can hit it.
func (t *turn) server(j int) {
	if !t.s.servers[j].up {
		t.comeBack(j)
		return
	}
	t.fails(j)
	t.writesBack(j)
	t.resolveUnverified(j)
	t.retire(j)
}

func (t *turn) fails(j int) {
	if n := *t.s; int(n.used.crashes) < t.Crashes {
		n.used.crashes++
		n.crash(j)
		t.then(n, "server %d's process crashes", uint8(j))
	}
	if n := *t.s; int(n.used.power) < t.Power {
		n.used.power++
		n.crash(j)
		v := &n.servers[j]
		if v.open && v.unverified != failed {
			v.unverified = machineDied
		}
		v.value, v.log = v.synced, v.logSynced
		if n.insync.has(j) {
			n.forgive()
		}
		t.then(n, "server %d's machine loses power", uint8(j))
		if id := t.s.servers[j].value[n.top]; t.TornCuts && v.unverified == machineDied && id != v.value[n.top] {
			v.torn, v.tornLayer = id, n.top
			t.then(n, "server %d's machine loses power, and keeps a part of %d", uint8(j), id)
		}
	}
}

// writesBack writes data to the disk in the background. That includes the journal's checkpoint
// (Jcheckpoint).
func (t *turn) writesBack(j int) {
	v := t.s.servers[j]
	if v.open && t.off(R5open) {
		n := *t.s
		n.servers[j].sync(t.Journal)
		n.servers[j].open = false
		t.then(n, "server %d syncs and forgets that the chunk is open", uint8(j))
	}
	if n := *t.s; v.synced != v.value {
		n.servers[j].synced = v.value
		t.then(n, "server %d writes back", uint8(j))
	}
	if n := *t.s; v.log != (journal{}) {
		w := &n.servers[j]
		if !t.off(Jcheckpoint) {
			w.synced = w.value
		}
		w.log, w.logSynced = journal{}, journal{}
		t.then(n, "server %d makes a checkpoint of its journal", uint8(j))
	}
}

// comeBack starts a server and admits it. If its replica is no member, it is stale (R6stale). If it
// was being rebuilt, the rebuild has to start over (R7). If the chunk was open, the replica is
// unverified.
func (t *turn) comeBack(j int) {
	n := *t.s
	v := &n.servers[j]
	v.up, v.fresh = true, [layers]bool{}
	if !t.off(Jreplay) {
		v.replay(t.off(Jstale))
	}
	switch {
	case n.insync.has(j) && v.unverified != sound:
		n.unverified |= bit(j)
	case n.sync.has(j):
		n.sync = n.sync.without(j)
		n.version++
	}
	if !n.insync.has(j) {
		v.unverified, v.role = sound, stale
	}
	t.then(n, "server %d is back", uint8(j))
}

// replay applies the journal to the data files. Records from before the replica was prepared again,
// or made the source, do not count (Jstale).
func (v *server) replay(all bool) {
	for l, id := range v.log.record {
		if id != 0 && (!v.log.stale[l] || all) {
			v.value[l] = id - 1
		}
	}
}

// newLife makes the journal's earlier records of the replica invalid.
func (v *server) newLife() {
	for _, j := range []*journal{&v.log, &v.logSynced} {
		for l, id := range j.record {
			j.stale[l] = id != 0
		}
	}
}

// forgive lowers what reads may expect when every in-sync replica has lost its unflushed data.
func (s *State) forgive() {
	if s.held(s.floor) {
		return
	}
	s.floor = s.safe
	for i := range s.clients {
		if c := &s.clients[i]; c.flushing && s.rank(c.target) > s.rank(s.floor) {
			c.target = s.floor
		}
	}
}

// held reports whether an in-sync replica has the write, or a later one, and has lost nothing: its
// operating system has not crashed, no sync of it has failed, and it has all files.
func (s *State) held(id uint8) bool {
	for j := range s.servers {
		v := &s.servers[j]
		if s.insync.has(j) && v.unverified < machineDied && !v.lacksFile() && s.rank(v.value.visible()) >= s.rank(id) {
			return true
		}
	}
	return false
}

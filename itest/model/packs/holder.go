package packs

import "pstorage/itest/model/search"

func (x *successors) holderSteps() {
	s, h := x.s, &x.s.holder
	refused := x.OldClient && x.keeps(PackClients) && (s.record.seal != 0 || s.record.base != 0)
	x.add(!refused && h.known != x.mapFor(s), search.Say("the holder fetches the map"), x.fetchMap)
	x.add(x.idle() && s.left.Writes > 0, search.Say("the holder begins a write"), func(s *state) {
		s.left.Writes--
		s.holder.writing, s.holder.knowsAbsent = firstWrite+s.left.Writes, false
		s.current |= only(s.holder.writing)
		s.durable |= only(s.holder.writing)
	})
	applied := s.everyMember(h.known, func(i uint8, _ *replica) bool { return h.applied[i] })
	x.add(h.writing != absent && applied, search.Say("the holder acknowledges the write"), func(s *state) {
		s.current, s.holder.writing, s.holder.applied = only(s.holder.writing), absent, [servers]bool{}
	})
	x.add(x.idle(), search.Say("the holder flushes"), (*state).flush)
	x.add(s.left.Crashes > 0, search.Say("another holder takes over"), func(s *state) { s.left.Crashes--; s.replaceHolder() })
}

// idle reports whether the holder may begin a request.
func (x *successors) idle() bool {
	return x.s.holder.known.version != 0 && x.s.holder.writing == absent && !x.s.unreconciled
}

// mayWrite reports whether the holder's map allows it to change replicas.
func (x *successors) mayWrite() bool {
	known := x.s.holder.known
	return known.version != 0 && (known.seal == 0 || !x.keeps(PackSeal))
}

// mapFor returns the part of the record that the holder understands.
func (m *Model) mapFor(s *state) chunkMap {
	if m.OldClient {
		return chunkMap{version: s.record.version, roles: s.record.roles}
	}
	return s.record
}

func (m *Model) fetchMap(s *state) {
	h, fetched := &s.holder, m.mapFor(s)
	if fetched.base != h.known.base && m.keeps(PackForget) {
		h.knowsAbsent = false
	}
	*h = holder{known: fetched, writing: h.writing, knowsAbsent: h.knowsAbsent} // it sends its requests again (R4acks)
}

func (x *successors) writeStep(i uint8) {
	h, r := &x.s.holder, &x.s.replicas[i]
	admitted := h.known.roles[i] != outside && r.version == h.known.version
	x.add(admitted && x.mayWrite() && h.writing != absent && !h.applied[i], search.Say("server %d applies the write", i), func(s *state) {
		s.replicas[i].write(s.top, s.holder.writing)
		s.holder.applied[i] = true
	})
	lacks := h.known.roles[i] == inSync && r.cache.view(x.s.top) == absent
	x.add(admitted && lacks && x.idle() && !h.knowsAbsent, search.Say("the holder finds the block absent on server %d", i),
		func(s *state) { s.holder.knowsAbsent = true })
}

func (r *replica) write(layer, value uint8) {
	r.cache[layer], r.open = value, true
	r.written[layer] = r.incomplete
}

// flush also removes the replicas from the activity log.
func (s *state) flush() {
	for i := range s.replicas {
		if r := &s.replicas[i]; s.record.roles[i] != outside && r.open {
			r.disk, r.open = r.cache, false
		}
	}
	s.durable = s.current
}

// replaceHolder grants the lease to another client, which ends a rebuild (R7lease).
func (s *state) replaceHolder() {
	s.holder, s.unreconciled = holder{}, true
	for i, role := range s.record.roles {
		if role == syncing {
			s.record.roles[i] = outside
			s.record.advance()
		}
	}
}

// reconcileStep copies what a source shows into the top layer of the other replica (R5).
func (x *successors) reconcileStep(from uint8) {
	s, h, to := x.s, &x.s.holder, other(from)
	if !s.unreconciled || !x.mayWrite() || h.known.roles[from] != inSync {
		return
	}
	own := s.replicas[from].cache
	value, readable := x.read(s, own, h.known.base, s.top)
	reads := !h.copying && readable && s.bumped(h.known)
	equal := h.known.roles[to] == outside || own.view(s.top) == s.replicas[to].cache.view(s.top)
	x.add(reads && equal, search.Say("the holder finds the replicas equal"), func(s *state) { s.current, s.unreconciled = only(value), false })
	x.add(reads && !equal, search.Say("the holder reads the block from server %d", from), func(s *state) {
		s.holder.copying, s.holder.from, s.holder.copied = true, from, value
	})
	x.add(h.copying && h.from == from && s.replicas[to].version == h.known.version, search.Say("the holder copies it to server %d", to), func(s *state) {
		copied := s.holder.copied
		s.current, s.unreconciled, s.holder = only(copied), false, holder{known: s.holder.known}
		if !x.keeps(PackReconcile) && own.view(s.top) == absent {
			copied = absent
		}
		s.replicas[to].write(s.top, copied)
	})
}

// snapshotSteps takes a snapshot, which includes its flush (R11flush), deletes it, and merges its
// layer.
func (x *successors) snapshotSteps() {
	s := x.s
	x.add(x.idle() && s.left.Snapshots > 0 && s.top == 0, search.Say("a snapshot is taken"), func(s *state) {
		s.flush()
		s.left.Snapshots--
		s.top, s.frozen = 1, s.current
	})
	x.add(s.left.Deletions > 0 && s.top == 1 && !s.deleted, search.Say("the snapshot is deleted"), func(s *state) {
		s.left.Deletions--
		s.deleted = true
	})
	for i := range uint8(servers) {
		x.add(s.deleted && s.record.roles[i] == inSync && s.replicas[i].cache[0] != absent, search.Say("server %d merges the layers", i), func(s *state) {
			r := &s.replicas[i]
			r.cache, r.gone = r.cache.merged(), true
			r.disk = r.cache
		})
	}
}

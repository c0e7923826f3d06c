package packs

import "pstorage/itest/model/search"

func (x *successors) holderSteps() {
	s, h := x.s, &x.s.holder
	x.add(s.idle() && s.left.Writes > 0, search.Say("the holder begins a write"), func(s *state) { x.beginWrite(s, false) })
	x.add(s.idle() && s.left.Writes > 0 && x.Partial, search.Say("the holder begins a partial write"), func(s *state) { x.beginWrite(s, true) })
	applied := s.everyMember(func(i uint8, _ *replica) bool { return h.applied[i] })
	x.add(h.writing != absent && applied, search.Say("the holder acknowledges the write"), func(s *state) {
		s.current, s.holder.writing, s.holder.partial, s.holder.applied = only(h.writing), absent, false, [servers]bool{}
	})
	x.add(s.idle(), search.Say("the holder flushes, and marks the replicas clean"), (*state).flush)
	x.add(s.left.Crashes > 0, search.Say("another holder takes over"), func(s *state) { s.left.Crashes--; s.replaceHolder() })
}

// idle reports whether the holder may begin a request.
func (s *state) idle() bool { return s.holder.writing == absent && !s.unreconciled }

func (m *Model) beginWrite(s *state, partial bool) {
	h := &s.holder
	s.left.Writes--
	h.writing, h.partial = firstWrite+s.left.Writes, partial
	h.own = h.own || h.noting && m.keeps(PackWritten)
	s.current |= only(h.writing)
	s.durable |= only(h.writing)
}

// viewSteps lets the holder find out whether it may read the block from the shards of a pack.
func (x *successors) viewSteps() {
	s, h := x.s, &x.s.holder
	x.add(x.Direct && !h.noting && !s.unreconciled, search.Say("the holder begins to note its writes"), func(s *state) {
		s.holder.noting, s.holder.own = true, h.writing != absent && x.keeps(PackActive)
	})
	for i := range uint8(servers) {
		r := &s.replicas[i]
		x.add(h.noting && h.view == 0 && r.role == inSync && r.pack != 0, search.Say("the holder asks server %d for its own blocks", i), func(s *state) {
			s.holder.view, s.holder.own = r.pack, h.own || r.cache.view(s.top) != absent
		})
	}
	x.add(h.view != 0, search.Say("the holder discards its view"), func(s *state) { s.holder.noting, s.holder.view, s.holder.own = false, 0, false })
}

// writeSteps applies the holder's write. The target of a rebuild keeps a partial write until it is
// complete.
func (x *successors) writeSteps(i uint8) {
	s, h, r := x.s, &x.s.holder, &x.s.replicas[i]
	if r.role == outside || h.writing == absent || h.applied[i] || h.partial && r.role == syncing {
		return
	}
	value, rest := h.writing, s.read(r, s.top)
	switch inPack := h.partial && r.cache.view(s.top) != rest; {
	case h.partial && rest == lost:
		return
	case inPack && x.keeps(PackPartial):
		x.add(true, search.Say("server %d copies the block up", i), func(s *state) { x.write(s, i, rest) })
		return
	case inPack:
		value = garbage
	}
	x.add(true, search.Say("server %d applies the write", i), func(s *state) {
		x.write(s, i, value)
		s.holder.applied[i] = true
	})
}

// write breaks the seal only by entering the activity log.
func (m *Model) write(s *state, i, value uint8) {
	r, layer := &s.replicas[i], s.top
	if m.keeps(PackWatch) {
		s.endWatches(i)
	}
	if !r.open && m.keeps(PackSeal) {
		r.seal = 0
	}
	r.cache[layer], r.open, r.written[layer] = value, true, r.role == syncing
}

// flush also removes the replicas from the activity log.
func (s *state) flush() {
	for i := range s.replicas {
		if r := &s.replicas[i]; r.role != outside && r.open {
			r.disk, r.open = r.cache, r.role == syncing
		}
	}
	s.durable = s.current
}

// replaceHolder grants the lease to another client, which ends a rebuild (R7lease).
func (s *state) replaceHolder() {
	s.holder, s.unreconciled = holder{}, true
	for i := range uint8(servers) {
		if s.replicas[i].role == syncing {
			s.drop(i)
		}
	}
}

// reconcileStep copies what a source shows into the top layer of the other replica, but only if one
// of them is in the activity log (R5).
func (x *successors) reconcileStep(from uint8) {
	s := x.s
	if !s.unreconciled || s.replicas[from].role != inSync {
		return
	}
	value := s.read(&s.replicas[from], s.top)
	x.add(value != lost, search.Say("the holder reconciles the replicas from server %d", from), func(s *state) {
		if to := &s.replicas[other(from)]; to.role == inSync && (to.open || s.replicas[from].open) && s.read(to, s.top) != value {
			x.write(s, other(from), value)
		}
		s.current, s.unreconciled = only(value), false
	})
}

// snapshotSteps takes a snapshot, which includes its flush (R11flush), deletes it, and merges its
// layer.
func (x *successors) snapshotSteps() {
	s := x.s
	x.add(s.idle() && s.left.Snapshots > 0 && s.top == 0, search.Say("a snapshot is taken"), func(s *state) {
		s.flush()
		s.left.Snapshots--
		s.top, s.frozen = 1, s.current
	})
	x.add(s.left.Deletions > 0 && s.top == 1 && !s.deleted, search.Say("the snapshot is deleted"), func(s *state) {
		s.left.Deletions--
		s.deleted = true
		s.replicas[0].stopFilling()
		s.replicas[1].stopFilling()
	})
	for i := range uint8(servers) {
		x.add(s.replicas[i].role == inSync && s.unmerged(&s.replicas[i]), search.Say("server %d merges the layers", i), func(s *state) {
			r := &s.replicas[i]
			r.cache = r.cache.merged()
			r.disk = r.cache
		})
	}
}

func (s *state) unmerged(r *replica) bool { return s.deleted && r.cache[0] != absent }

package blockstore

import (
	"slices"

	"pstorage/cs/store"
	"pstorage/meta/metapb"
)

// admit admits a restarted server: it marks stale replicas, and bumps the version of the others
// (R6).
func (m *fakeMeta) admit(s *fakeServer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s.set(func() { s.up, s.admitted = true, true })
	for i, c := range m.chunks {
		if slices.Contains(c.Syncing, s.id) {
			m.drop(c, s.id)
		}
		s.mu.Lock()
		if r := m.replica(s, i); r != nil && slices.Contains(c.Insync, s.id) {
			r.version = max(r.version, c.Version)
		} else if r != nil {
			r.state, r.unverified, r.open = store.Stale, false, false
		}
		s.mu.Unlock()
	}
}

// resolve decides about unverified replicas (R6). If the chunk has another good replica, the
// unverified ones are dropped. If all are unverified and back, one becomes the source.
func (m *fakeMeta) resolve() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.chunks {
		if unverified := m.unverified(c); len(unverified) > 0 && len(unverified) < len(c.Insync) {
			for _, s := range unverified {
				m.drop(c, s.id)
			}
		} else if len(unverified) > 0 {
			m.makeSource(c, unverified)
		}
	}
}

// unverified returns the servers that are back with an unverified replica of a chunk.
func (m *fakeMeta) unverified(c *metapb.Chunk) (list []*fakeServer) {
	for _, id := range c.Insync {
		s := m.server(id)
		s.set(func() {
			if s.up && s.admitted && m.replica(s, c.Index).unverified {
				list = append(list, s)
			}
		})
	}
	return list
}

// makeSource chooses the replica that has lost least as the source (R6prefer), and counts losses
// (R9loss).
func (m *fakeMeta) makeSource(c *metapb.Chunk, all []*fakeServer) {
	source := all[0]
	for _, s := range all {
		s.set(func() {
			if !m.replica(s, c.Index).forgot {
				source = s
			}
		})
	}
	for _, s := range all {
		s.set(func() {
			if s != source {
				m.replica(s, c.Index).state = store.Stale
			}
		})
	}
	source.set(func() {
		r := m.replica(source, c.Index)
		if r.forgot {
			c.Losses++
			m.info.Losses++
			m.unreported++
			c.Version++
		}
		if c.Insync = []uint32{source.id}; len(all) > 1 {
			c.Version++
		}
		r.unverified, r.forgot, r.version = false, false, c.Version
		r.sync()
	})
}

// hearUnreconciled takes the holder's list of chunks that are not reconciled (R5).
func (m *fakeMeta) hearUnreconciled(h *metapb.Held) {
	if len(h.Unreconciled) > 0 {
		m.behind, m.behindAt = map[uint32]bool{}, h.Epoch
		for _, i := range h.Unreconciled {
			m.behind[i] = true
		}
	}
}

// reconciled reports whether a chunk is reconciled (R5).
func (m *fakeMeta) reconciled(index uint32) bool {
	return m.reconciledAt == m.info.Epoch || m.behindAt == m.info.Epoch && !m.behind[index]
}

// rebuild rebuilds replicas until each chunk has enough (R7), with pauses between the steps.
func (m *fakeMeta) rebuild(pause func()) {
	m.mu.Lock()
	var list []uint32
	for i, c := range m.chunks {
		if m.reconciled(i) && len(c.Insync)+len(c.Syncing) < m.norm && len(c.Insync) > 0 {
			list = append(list, i)
		}
	}
	m.mu.Unlock()
	for _, i := range list {
		m.rebuildChunk(i, pause)
	}
}

func (m *fakeMeta) rebuildChunk(i uint32, pause func()) {
	m.mu.Lock()
	c := m.chunks[i]
	var t *fakeServer
	for _, s := range m.servers {
		if !slices.Contains(c.Insync, s.id) && !slices.Contains(c.Syncing, s.id) && s.prepare(m.id(i), c.Version+1, store.Syncing, m.info.Epoch) {
			t = s
			break
		}
	}
	if t == nil || !m.reconciled(i) {
		m.mu.Unlock()
		return
	}
	c.Version++
	c.Syncing = append(slices.Clone(c.Syncing), t.id)
	version := c.Version
	m.mu.Unlock()
	pause()
	if m.bump(i, version) {
		pause()
		m.pull(i, version, t, pause)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.Contains(c.Syncing, t.id) {
		m.drop(c, t.id) // the rebuild has failed
	}
}

// bump bumps the version on all in-sync replicas (R7bump).
func (m *fakeMeta) bump(i uint32, version uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.chunks[i]
	for _, id := range c.Insync {
		s := m.server(id)
		if !s.reachable() || c.Version != version {
			return false
		}
		s.set(func() { r := m.replica(s, i); r.version = max(r.version, version) })
	}
	return true
}

func (m *fakeMeta) pull(i uint32, version uint64, t *fakeServer, pause func()) {
	m.mu.Lock()
	c := m.chunks[i]
	if c.Version != version || !m.good(c.Insync[0], i) || !t.reachable() {
		m.mu.Unlock()
		return
	}
	from := m.server(c.Insync[0])
	var image fakeReplica
	from.set(func() { image = m.replica(from, i).image() })
	m.mu.Unlock()
	pause()
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.Version != version || !t.reachable() || !slices.Contains(c.Syncing, t.id) {
		return
	}
	t.set(func() { m.replica(t, i).take(image) })
	c.Insync = append(slices.Clone(c.Insync), t.id)
	c.Syncing = slices.DeleteFunc(slices.Clone(c.Syncing), func(o uint32) bool { return o == t.id })
}

// take replaces the replica's data with an image, except for the blocks written meanwhile
// (R7fresh).
func (r *fakeReplica) take(image fakeReplica) {
	r.takeBelow(image)
	r.blocks = laid(image.blocks, r.blocks, r.fresh)
	r.sync()
	r.state, r.open = store.InSync, true
}

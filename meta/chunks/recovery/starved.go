package recovery

import (
	"slices"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/fsm"
)

// Chunks are thin, so a write to an existing chunk may need space that its servers do not have,
// while others have plenty. Chunk servers name such starved chunks in their heartbeats. Their
// replicas move first, one at a time, because rebalancing is slow, stays within a tier, may be
// disabled, and chooses chunks at random.

// findStarved returns the chunks in which servers that are still full have refused writes.
func (m *mover) findStarved() map[fsm.ChunkKey][]uint32 {
	starved := map[fsm.ChunkKey][]uint32{}
	for _, session := range m.sessions.Up() {
		if s := m.fleet[session.ID]; s == nil || s.Free > 0 {
			continue
		}
		beat, _ := session.Load()
		for _, c := range beat.GetStarved() {
			k := fsm.ChunkKey{File: c.File, Index: c.Index}
			starved[k] = append(starved[k], session.ID)
		}
	}
	return starved
}

// relieve begins to move a replica of a starved chunk to a server with free space, and reports
// whether the chunk is being helped. A rebuild that was just planned for it becomes urgent instead.
func (m *mover) relieve(k fsm.ChunkKey, c *fsm.Chunk, f *fsm.File, want placement.Want) bool {
	full := slices.DeleteFunc(slices.Clone(c.Insync), func(s uint32) bool { return !slices.Contains(m.starved[k], s) })
	if len(full) == 0 {
		return false
	}
	for _, candidates := range m.refuges(full) {
		if m.active[k] == nil && len(m.active) < 2*maxActive {
			m.moveOneOf(full, k, c, f, want, candidates)
		}
	}
	a := m.active[k]
	if a != nil {
		a.urgent = true
	}
	return a != nil
}

// refuges returns the sets of candidates to try in turn. A server that is held down is better than
// a full one, but not than a straggler.
func (m *mover) refuges(from []uint32) [][]placement.Candidate {
	if slices.ContainsFunc(from, func(s uint32) bool { return m.fleet.Admit(s, balance.Urgent, 0) == balance.Fits }) {
		return [][]placement.Candidate{m.candidates}
	}
	return [][]placement.Candidate{m.candidates, m.fleet.Reserve()}
}

// moveOneOf begins to move the first of these replicas for which there is a place.
func (m *mover) moveOneOf(full []uint32, k fsm.ChunkKey, c *fsm.Chunk, f *fsm.File, want placement.Want, all []placement.Candidate) {
	reachable, _ := m.brokenPaths(k.File).Split(all)
	candidates := slices.DeleteFunc(slices.Clone(reachable), func(n placement.Candidate) bool {
		fits := m.fleet.Admit(n.Server, balance.Urgent, f.Policy.ChunkSize) == balance.Fits
		return !fits || c.Member(n.Server) || !m.mayOverwrite(k, c, n.Server) || !m.accepts(n, k, 2*maxPerTarget)
	})
	for _, from := range full {
		others := slices.DeleteFunc(m.fleet.Staying(c.Insync), func(s uint32) bool { return s == from })
		if to := placement.Pick(candidates, 1, want, m.fleet.Places(others), m.random); len(to) > 0 {
			m.victims[k] = from
			m.begin(k, c, f, []target{{to[0], isFormer(c, to[0])}}, true)
			return
		}
	}
}

// mayOverwrite reports whether a server has no stale replica of the chunk, or one that a rebuild
// may start from. A replica that is corrupt, or may have the only right version (R22keep), stays.
func (p *planner) mayOverwrite(k fsm.ChunkKey, c *fsm.Chunk, server uint32) bool {
	i := slices.IndexFunc(c.Former, func(f fsm.FormerMember) bool { return f.Server == server })
	return i < 0 || !c.Former[i].Corrupt && p.leader.Compared(p.view, k)
}

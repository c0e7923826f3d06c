package recovery

import (
	"slices"

	"pstorage/meta/fsm"
)

// straggler is a server that keeps delaying the writes of a client.
type straggler struct {
	server uint32
	client string // its host
}

// ReplaceSlow moves a straggler's replicas of chunks that cannot simply drop them. It makes one
// attempt, because the client repeats its report for as long as the delays last.
func (e *Engine) ReplaceSlow(server uint32, client string, file uint64, indices []uint32) {
	e.mu.Lock()
	if e.news.slow == nil {
		e.news.slow = map[fsm.ChunkKey]straggler{}
	}
	for _, index := range indices {
		if len(e.news.slow) < maxMoves {
			e.news.slow[fsm.ChunkKey{File: file, Index: index}] = straggler{server, client}
		}
	}
	e.mu.Unlock()
	e.Kick()
}

// leaveStragglers moves replicas off stragglers like those off full servers. A straggler is
// excluded from placement only once another server has proved to be available.
func (m *mover) leaveStragglers() {
	for k, s := range m.reported.slow {
		if !slices.Contains(m.starved[k], s.server) {
			m.starved[k] = append(m.starved[k], s.server)
		}
		if m.chunk(k); m.active[k] != nil && m.victims[k] == s.server {
			m.sessions.Straggles(s.server, s.client)
		}
	}
}

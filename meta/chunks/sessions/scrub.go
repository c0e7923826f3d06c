package sessions

import (
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// FileDates says when a server's replicas of a file were last verified.
type FileDates struct {
	Oldest int64  // unix time, of those that were verified; 0: none
	Never  uint64 // how many were never verified
}

// maxDatedFiles bounds the files of one server whose dates are kept.
const maxDatedFiles = 1 << 20

// scrubbed records what a server reports of its verifications.
func (s *Session) scrubbed(m *metapb.Scrubbed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scrubbing = m.Total
	for _, f := range m.Files {
		d := FileDates{f.OldestUnix, f.Never}
		switch _, known := s.dates[f.File]; {
		case d == FileDates{}:
			delete(s.dates, f.File)
		case known || len(s.dates) < maxDatedFiles:
			s.dates[f.File] = d
		}
	}
}

// Scrubbing returns the progress of verification on the server, nil before its first report.
func (s *Session) Scrubbing() *metapb.Scrubbing {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.scrubbing
}

// Dates returns when the replicas of a file were last verified, on all servers that are up.
func (r *Registry) Dates(file uint64) (d FileDates) {
	for _, s := range r.Up() {
		s.mu.Lock()
		here := s.dates[file]
		s.mu.Unlock()
		d.Never += here.Never
		if here.Oldest != 0 && (d.Oldest == 0 || here.Oldest < d.Oldest) {
			d.Oldest = here.Oldest
		}
	}
	return d
}

// Bad returns at most limit chunks whose replica on this server is damaged or missing.
func (s *Session) Bad(limit int) (keys []fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for level := Missing; level < levels; level++ {
		keys = append(keys, s.unsound[level].Some(limit-len(keys))...)
	}
	return keys
}

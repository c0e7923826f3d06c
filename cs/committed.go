package cs

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/position"
	"pstorage/meta/rules"
)

// syncCommittedInterval is how often the server makes its record of the committed position durable,
// apart from the syncs that come with Prepare commands.
const syncCommittedInterval = 10 * time.Second

// claimOf wraps a committed position with the identity of the chunk server that has seen it.
func claimOf(id Identity, p position.Position) position.Claim {
	return position.Claim{Cluster: hex.EncodeToString(id.ClusterID[:]), Who: fmt.Sprint("chunk server ", id.Server), Position: p}
}

// CommittedPosition returns the committed position recorded by a stopped chunk server in dir.
func CommittedPosition(dir string) (position.Claim, error) {
	id, err := LoadIdentity(dir)
	if err != nil {
		return position.Claim{}, err
	}
	r, err := position.Open(filepath.Join(dir, committedName))
	if r == nil {
		return position.Claim{}, err
	}
	return claimOf(id, r.Get()), r.Close()
}

// openCommitted opens the record of the last committed position that the server has seen.
func (s *Server) openCommitted() (err error) {
	s.committed, err = position.Open(filepath.Join(s.cfg.Dir, committedName))
	if errors.Is(err, position.ErrCorrupt) {
		s.log.Warn("cannot read the last known metadata log position", "error", err)
		err = nil
	}
	if s.committed != nil {
		s.close = append(s.close, s.committed)
	}
	return err
}

// sendCommitted adds the committed position to the header of a call, so every metadata server that
// the call reaches on its way to the leader gets it.
func (s *Server) sendCommitted(ctx context.Context) context.Context {
	return position.Report(ctx, func() position.Claim { return claimOf(s.id, s.committed.Get()) })
}

// checkCommitted records the committed position that the leader reports. In the first message of an
// attachment, a position behind the recorded one is an error: such a leader has lost committed
// changes, and would have the server remove replicas that it does not know (R14seen). A leader of
// an older version reports no position.
func (s *Server) checkCommitted(m *metapb.ToServer, first bool) error {
	c := m.GetCommitted()
	if c == nil || s.cfg.LeftOut.Has(rules.R14) {
		return nil
	}
	p, seen := position.Position{Generation: c.Generation, Term: c.Term, Began: c.Began, Index: c.Index}, s.committed.Get()
	switch {
	case m.Recovered:
		return s.committed.Replace(p)
	case first && seen.After(p):
		return fmt.Errorf("the metadata log ends at %v, but this chunk server has seen it reach %v: %w", p, seen, ErrForgetful)
	}
	return s.committed.Raise(p)
}

// syncCommitted makes the recorded position durable from time to time, until ctx ends.
func (s *Server) syncCommitted(ctx context.Context) {
	retry.Every(ctx.Done(), syncCommittedInterval, nil, func() {
		if err := s.committed.Sync(); err != nil && s.health.fault() == nil {
			s.log.Warn("cannot save the metadata log position", "error", err)
		}
	})
}

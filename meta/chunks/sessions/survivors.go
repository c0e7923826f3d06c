package sessions

import (
	"context"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// A dead server's session lasts a few seconds. A replica is therefore dropped only beside servers
// that were heard after its failure, which may have ended them too.

// Survivors is a Registry in which a replica is sound only if its server was heard after Since.
type Survivors struct {
	*Registry
	Since time.Time
}

// Punctual returns the servers that have missed no heartbeat.
func (r *Registry) Punctual() Survivors { return Survivors{r, time.Now().Add(-HeartbeatEvery * 3 / 2)} }

// Outliving returns those that were also heard after another server went down, if it is down.
func (s Survivors) Outliving(server uint32) Survivors {
	if down := s.downInTerm(server); down.After(s.Since) {
		s.Since = down
	}
	return s
}

// Sound tells whether a server has survived, and its replica of the chunk is sound.
func (s Survivors) Sound(server uint32, k fsm.ChunkKey) bool {
	m := s.Get(server)
	return m != nil && !m.lastContact().Before(s.Since) && m.Health(k) == Sound
}

// HeardSince reports whether the server has sent something since another session began.
func (s *Session) HeardSince(other *Session) bool { return !s.lastContact().Before(other.created) }

// Probe has the server reply before its next heartbeat, and reports whether it did. It returns
// false at once while another probe is running.
func (s *Session) Probe(ctx context.Context) bool {
	if s.probing.Swap(true) {
		return false
	}
	defer s.probing.Store(false)
	noPull := &metapb.Command_Cancel{Cancel: &metapb.CancelPull{}} // every version accepts this
	_, err := s.Do(ctx, &metapb.Command{Command: noPull}, HeartbeatEvery)
	return err == nil
}

package sessions

import (
	"bytes"
	"fmt"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// starting is the last report of a server that cannot attach yet.
type starting struct {
	replay   *metapb.Replay
	lastSeen time.Time
}

// Starting notes why a server cannot attach: it is replaying its journal, or its disk has a fault.
func (r *Registry) Starting(in *metapb.StartingRequest) error {
	err := r.state.View(func(v *fsm.View) error {
		if _, id := v.Cluster(); !bytes.Equal(id, in.ClusterId) || v.Server(in.Id) == nil {
			return fmt.Errorf("chunk server %d: %w", in.Id, fsm.ErrUnknownServer)
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.starting[in.Id] = starting{in.Replay, time.Now()}
	r.noteDiskFault(in.Id, in.DiskFault)
	return nil
}

// Replay returns the progress of a server that is down because it replays its write journal; nil if
// it is not known to do so.
func (r *Registry) Replay(server uint32) *metapb.Replay {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, said := r.starting[server]
	if session := r.sessions[server]; !said || session != nil && session.Up() || time.Since(s.lastSeen) > InactiveAfter {
		delete(r.starting, server)
		return nil
	}
	return s.replay
}

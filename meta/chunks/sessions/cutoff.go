package sessions

import (
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// SetCutOff names the servers that send heartbeats although no other host can connect to their data
// ports, and says since when. The registry keeps the map.
func (r *Registry) SetCutOff(since map[uint32]time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cutOff = since
}

func (r *Registry) cutOffSince(server uint32) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cutOff[server]
}

// CutOff reports whether no other host can connect to a server's data port.
func (r *Registry) CutOff(server uint32) bool { return !r.cutOffSince(server).IsZero() }

// Readable reports whether other hosts can read a server's replica or shard.
func (r *Registry) Readable(server uint32, k fsm.ChunkKey) bool {
	return r.Sound(server, k) && !r.CutOff(server)
}

// StateForReaders is StateOf, except that a server counts as down while it is cut off.
func (r *Registry) StateForReaders(server uint32, offlineAfter time.Duration) metapb.Server_State {
	state, since := r.StateOf(server, offlineAfter), r.cutOffSince(server)
	switch {
	case state != metapb.Server_ACTIVE || since.IsZero():
		return state
	case time.Since(since) > offlineAfter && !r.excused(server, offlineAfter):
		return metapb.Server_OFFLINE
	}
	return metapb.Server_INACTIVE
}

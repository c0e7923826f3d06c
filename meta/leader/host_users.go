package leader

import (
	"slices"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// Sessions returns the sessions of the chunk servers.
func (l *Leader) Sessions() *sessions.Registry { return l.sessions }

// ChunkServer describes a chunk server.
func (l *Leader) ChunkServer(v *fsm.View, s *fsmpb.Server) *metapb.Server {
	return l.server(v, s, licensedSettings(v))
}

// FrontEndState returns the state of the target daemon on the host with an identity.
func (l *Leader) FrontEndState(id string) metapb.HostDaemon_State {
	switch {
	case time.Since(l.hosts.lastSeen(&fsmpb.Attachment{HostId: id})) <= LeaseTime:
		return metapb.HostDaemon_UP
	case l.leases.mayBeLive():
		return metapb.HostDaemon_UNKNOWN
	}
	return metapb.HostDaemon_DOWN
}

// OpenOn returns the paths of the volumes that a host has open, except those of targets and of
// other resources.
func (l *Leader) OpenOn(v *fsm.View, isHost func(name, id string) bool) (paths []string) {
	for id := range v.IDs(fsm.Held) {
		f, err := v.File(id)
		if err != nil || f.Node.Holder == nil || v.MovesByItself(f) {
			continue
		}
		if slices.ContainsFunc(l.usersOf(f), func(u hostKey) bool { return isHost(u.name, u.id) }) {
			paths = append(paths, f.Path)
		}
	}
	return paths
}

// Leased returns the paths of all files that have a live lease, including those of resources.
func (l *Leader) Leased(v *fsm.View) (paths []string) {
	for id := range v.IDs(fsm.Held) {
		if f, err := v.File(id); err == nil && f.Node.Holder != nil && len(l.usersOf(f)) > 0 {
			paths = append(paths, f.Path)
		}
	}
	return paths
}

// CheckRemoval fails unless the other chunk servers can hold all replicas of these. The size of the
// replicas on a server that is down is estimated from the cluster's average.
func (l *Leader) CheckRemoval(ids []uint32) error {
	if err := l.enough(ids); err != nil {
		return err
	}
	set := l.Settings()
	return l.View(func(v *fsm.View) error {
		fleet := l.sessions.Fleet(v, set)
		var used, replicas, moved, unreported uint64
		for id, s := range fleet {
			used, replicas = used+s.Used, replicas+s.Replicas
			if !slices.Contains(ids, id) {
				continue
			}
			if moved += s.Used; l.sessions.Get(id) == nil {
				unreported += v.Members(id)
			}
		}
		return roomFor(fleet, ids, moved+unreported*(used/max(replicas, 1)))
	})
}

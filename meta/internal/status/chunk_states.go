package status

import (
	"slices"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// state is that of a chunk, as administrators see it. A chunk is in the first one that fits.
type state int

const (
	offline state = iota
	pending
	blocked
	replicating
	void
	standby
	urgent
	degraded
	overcommitted
	deleting
	healthy
	allStates
)

// states counts chunks by state, those that are healthy left out.
type states [allStates]uint64

// chunkStates counts each of all chunks in one state.
func (sv *surveyor) chunkStates(v *fsm.View, all uint64) *metapb.ChunkStates {
	n := sv.chunkSurvey(v).states
	others := uint64(0)
	for _, some := range n {
		others += some
	}
	return &metapb.ChunkStates{Offline: n[offline], Pending: n[pending], Blocked: n[blocked], Replicating: n[replicating], Void: n[void], Standby: n[standby],
		Urgent: n[urgent], Degraded: n[degraded], Overcommitted: n[overcommitted], Deleting: n[deleting], Healthy: all - min(all, others)}
}

// judge finds out the states of chunks. It reads each file and the state of each server only once.
type judge struct {
	*surveyor
	view    *fsm.View
	set     config.Settings
	files   map[uint64]*fsm.File
	waits   map[uint64]bool
	servers map[uint32]metapb.Server_State
	states  states
}

func (sv *surveyor) newJudge(v *fsm.View) *judge {
	return &judge{surveyor: sv, view: v, set: config.Parse(v.Config()), files: map[uint64]*fsm.File{},
		waits: map[uint64]bool{}, servers: map[uint32]metapb.Server_State{}}
}

// file returns a file, or nil if there is none any more.
func (j *judge) file(id uint64) *fsm.File {
	f, known := j.files[id]
	if !known {
		f, _ = j.view.File(id)
		j.files[id] = f
		_, _, j.waits[id] = j.waiting.stalled(id)
	}
	return f
}

// countWatched counts the chunks that the metadata watch, and of whose replicas in sync all can be
// used. The others were counted with the servers that cannot serve them.
func (j *judge) countWatched() {
	var c fsm.Chunk
	j.view.Watch(0, fsm.ChunkKey{}, func(_ int, k fsm.ChunkKey) bool {
		if j.view.Chunk(k, &c) && j.file(k.File) != nil {
			if good, bad := j.servable(k, &c); bad == 0 {
				j.count(k, &c, good)
			}
		}
		return true
	})
}

// count counts a chunk of which so many replicas can be used.
func (j *judge) count(k fsm.ChunkKey, c *fsm.Chunk, good int) {
	if s := j.judge(k, c, good); s != healthy {
		j.states[s]++
	}
}

func (j *judge) judge(k fsm.ChunkKey, c *fsm.Chunk, good int) state {
	p := j.files[k.File].Policy
	norm, least := int(p.Norm), int(p.Min)
	switch {
	case good == 0:
		return offline
	case good < least && j.waits[k.File]:
		return pending
	case good < least:
		return blocked
	case good < norm:
		return j.lacking(k, c, norm-good, good == least)
	case len(c.Insync) > norm:
		return overcommitted
	case slices.ContainsFunc(c.Former, func(f fsm.FormerMember) bool { return !j.view.Server(f.Server).GetDropped() }):
		return deleting
	}
	return healthy
}

// lacking returns the state of a chunk that can be written, but lacks so many copies. least: it
// must not lose another one.
func (j *judge) lacking(k fsm.ChunkKey, c *fsm.Chunk, copies int, least bool) state {
	if len(c.Syncing) > 0 {
		return replicating
	}
	back := 0
	for _, s := range c.Insync {
		switch {
		case j.state(s) == metapb.Server_INACTIVE:
			back++
		case j.state(s) == metapb.Server_ACTIVE && !j.sessions.Sound(s, k):
			return void
		}
	}
	for _, f := range c.Former {
		if !f.Corrupt && j.state(f.Server) == metapb.Server_INACTIVE {
			back++
		}
	}
	switch {
	case back >= copies:
		return standby
	case least:
		return urgent
	}
	return degraded
}

// state returns the state of a chunk server; UNKNOWN: it may still attach to this leader, and its
// replicas count as good until then.
func (j *judge) state(server uint32) metapb.Server_State {
	s, known := j.servers[server]
	if !known {
		if !j.sessions.MayComeBack(server) || j.view.Server(server).GetDropped() {
			s = j.sessions.StateOf(server, j.set.OfflineAfter)
		}
		j.servers[server] = s
	}
	return s
}

// expected reports whether a server may still attach to this leader. A dropped one never does.
func (j *judge) expected(server uint32) bool { return j.state(server) == metapb.Server_UNKNOWN }

// countSurplus counts the chunks with more replicas than wanted, while recovery searches for them.
func (j *judge) countSurplus() {
	if !j.leader.Recovery().Searching() {
		return
	}
	j.view.AllChunks(fsm.ChunkKey{}, func(k fsm.ChunkKey, c *fsm.Chunk) bool {
		if f := j.file(k.File); f != nil && len(c.Insync) > int(f.Policy.Norm) && len(c.Syncing)+len(c.Former) == 0 {
			if good, bad := j.servable(k, c); bad == 0 {
				j.count(k, c, good)
			}
		}
		return true
	})
}

package recovery

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// dropOffline drops the replicas of servers that have been away for too long, so that they are
// rebuilt elsewhere.
func (e *Engine) dropOffline(ctx context.Context) error {
	if time.Now().Before(e.nextOffline) {
		return nil
	}
	set := e.leader.Settings()
	var drops changes
	err := e.leader.View(func(v *fsm.View) error {
		gone := droppedServers(v)
		offline := e.offline(v, set.OfflineAfter)
		if !e.stopped { // otherwise the servers are expected back, and are not replaced by copies
			gone = append(gone, offline...)
		}
		e.anyOffline = len(gone) > 0
		for _, server := range gone {
			e.dropServer(v, server, &drops)
		}
		return nil
	})
	if err != nil || drops.count == 0 {
		if e.anyOffline {
			e.nextOffline = time.Now().Add(offlineInterval)
		}
		return err
	}
	outcomes, err := e.leader.Alter(ctx, drops.order)
	if err != nil {
		return err
	}
	e.sessions.Publish(outcomes)
	e.Changed(outcomes, false)
	return nil
}

// countOffline decides whether automatic recovery continues.
func (e *Engine) countOffline(context.Context) error {
	set := e.leader.Settings()
	stop := false
	err := e.leader.View(func(v *fsm.View) error {
		offline := e.offline(v, set.OfflineAfter)
		maps.DeleteFunc(e.unmissed, func(id uint32, _ bool) bool { return !slices.Contains(offline, id) })
		if stop = e.isDisaster(v, set); stop && !time.Now().Before(e.nextCount) {
			e.nextCount = time.Now().Add(offlineInterval)
			e.findUnmissed(v, offline)
			stop = e.isDisaster(v, set)
		}
		return nil
	})
	if err == nil {
		e.noteDisaster(stop)
	}
	return err
}

// isDisaster tells whether so many servers are offline, or hosts with all of their servers, that
// copies are no answer to it. A server counts only while some chunk misses its replica, but then
// until the last such chunk is whole again. Otherwise servers that fail one after another would
// never be too many.
func (e *Engine) isDisaster(v *fsm.View, set config.Settings) bool {
	servers, hosts := 0, 0
	up, missed := map[string]bool{}, map[string]bool{}
	for _, s := range v.Servers() {
		host := cmp.Or(s.Host, s.Address)
		switch {
		case s.Dropped:
		case e.sessions.StateOf(s.Id, set.OfflineAfter) != metapb.Server_OFFLINE:
			up[host] = true
		case !e.unmissed[s.Id]:
			missed[host] = true
			servers++
		}
	}
	for host := range missed {
		if !up[host] {
			hosts++
		}
	}
	return set.ManualRecovery && servers > 0 || set.MaxOffline > 0 && servers > set.MaxOffline || set.MaxOfflineHosts > 0 && hosts > set.MaxOfflineHosts
}

// findUnmissed finds offline servers that no chunk has as a member, or, except for corrupt
// replicas, as a former member: when a chunk is whole, sweeping removes those records. That holds
// until the server is back.
func (e *Engine) findUnmissed(v *fsm.View, offline []uint32) {
	idle := map[uint32]bool{}
	for _, id := range offline {
		if v.Members(id) == 0 {
			idle[id] = true
		}
	}
	var c fsm.Chunk
	v.Watch(0, fsm.ChunkKey{}, func(_ int, k fsm.ChunkKey) bool {
		if v.Chunk(k, &c) {
			for _, f := range c.Former {
				if !f.Corrupt {
					delete(idle, f.Server)
				}
			}
		}
		return len(idle) > 0
	})
	maps.Copy(e.unmissed, idle)
}

// noteDisaster logs when automatic recovery stops and when it continues.
func (e *Engine) noteDisaster(stopped bool) {
	switch {
	case stopped && !e.stopped:
		e.log.Error("automatic recovery suspended: more chunk servers or hosts are offline than mds.wd.max_offline_cs and " +
			"mds.wd.max_offline_cs_hosts allow")
	case !stopped && e.stopped:
		e.log.Info("automatic recovery resumed")
	}
	e.mu.Lock()
	e.stopped = stopped
	e.mu.Unlock()
}

// droppedServers returns the servers that were dropped although chunks still count on them.
func droppedServers(v *fsm.View) (out []uint32) {
	for _, s := range v.Servers() {
		if s.Dropped && v.Members(s.Id) > 0 {
			out = append(out, s.Id)
		}
	}
	return out
}

func (e *Engine) offline(v *fsm.View, after time.Duration) (out []uint32) {
	for _, s := range v.Servers() {
		if !s.Dropped && e.sessions.StateOf(s.Id, after) == metapb.Server_OFFLINE {
			out = append(out, s.Id)
		}
	}
	return out
}

func (e *Engine) dropServer(v *fsm.View, server uint32, drops *changes) {
	var c fsm.Chunk
	v.Replicas(server, func(b *fsm.Block) bool {
		return b.Each(func(index uint32) bool {
			k := fsm.ChunkKey{File: b.File, Index: index}
			if v.Chunk(k, &c) && MayDrop(Judged(e.sessions, e.leader.LeftOut()), k, &c, server) == Drop {
				drops.add(k, &fsmpb.Change{Version: c.Version, Drop: []uint32{server}})
			}
			return drops.count < maxEntry
		})
	})
}

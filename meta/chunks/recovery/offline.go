package recovery

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// dropOffline has the replicas of servers that have been away for too long rebuilt elsewhere.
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
			e.retire(v, server, func(fsm.ChunkKey, *fsm.Chunk) bool { return true }, &drops)
		}
		return nil
	})
	if err != nil || drops.count == 0 {
		if e.anyOffline {
			e.nextOffline = time.Now().Add(offlineInterval)
		}
		return err
	}
	return e.commitDrops(ctx, &drops)
}

func (e *Engine) commitDrops(ctx context.Context, drops *changes) error {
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

// isDisaster reports whether an outage is so large that the servers should be brought back rather
// than replaced. A server counts only while some chunk misses its replica, but then until the last
// such chunk is whole again. Otherwise servers that fail one after another would never be too many.
// A server with a failed disk does not count, because waiting for it cannot help.
func (e *Engine) isDisaster(v *fsm.View, set config.Settings) bool {
	hosts := map[string]hostOutage{}
	for _, s := range v.Servers() {
		name := cmp.Or(s.Host, s.Address)
		host := hosts[name]
		switch {
		case s.Dropped:
			continue
		case e.sessions.StateOf(s.Id, set.OfflineAfter) != metapb.Server_OFFLINE:
			host.up = true
		case e.unmissed[s.Id]:
		case set.ManualRecovery:
			return true
		case !e.sessions.DiskFailed(s.Id):
			host.missed++
		}
		hosts[name] = host
	}
	servers, wholeHosts := countFailures(hosts)
	return exceeds(servers, set.MaxOffline) || exceeds(wholeHosts, set.MaxOfflineHosts)
}

// hostOutage is the state of one host's chunk servers.
type hostOutage struct {
	missed int  // offline servers whose replicas are not rebuilt yet
	up     bool // some server is not offline
}

// countFailures counts independent failures. The servers of a host count as one, since they share
// its power, controller and journal SSD. In a cluster of one host, each server counts.
func countFailures(hosts map[string]hostOutage) (servers, wholeHosts int) {
	for _, host := range hosts {
		if len(hosts) == 1 {
			servers += host.missed
		} else {
			servers += min(host.missed, 1)
		}
		if host.missed > 0 && !host.up {
			wholeHosts++
		}
	}
	return servers, wholeHosts
}

// exceeds compares a count with a limit, where 0 means unlimited.
func exceeds(count, limit int) bool { return limit > 0 && count > limit }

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

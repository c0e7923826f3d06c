package recovery

import (
	"maps"
	"math/rand/v2"
	"slices"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
)

// A member that is down has missed no write, or the holder would have had it dropped. If its chunk
// has a single other copy, it therefore stays until a new replica is in sync (R7keep). That rebuild
// does not bump it: the sound members refuse a writer with the old map, and the server gets the
// version when it returns.

// keptSample is a random choice of the chunks that wait for a replacement of one server. A fixed
// choice could consist of chunks for which there is no space.
type keptSample struct {
	keys []fsm.ChunkKey
	seen int
}

func (s *keptSample) add(k fsm.ChunkKey) {
	s.seen++
	if len(s.keys) < maxEntry {
		s.keys = append(s.keys, k)
	} else if i := rand.N(s.seen); i < maxEntry {
		s.keys[i] = k
	}
}

// retire takes a server that is down out of the chunks that want it replaced. It drops the server
// at once, or notes the chunks for scanKept.
func (e *Engine) retire(v *fsm.View, server uint32, wanted func(fsm.ChunkKey, *fsm.Chunk) bool, drops *changes) {
	var c fsm.Chunk
	var kept keptSample
	mayReturn := !v.Server(server).GetDropped() && !e.leader.LeftOut().Has(rules.R7keep)
	v.Replicas(server, func(b *fsm.Block) bool {
		f, err := v.File(b.File)
		mayRebuild := err == nil && f.Reconciled() // a takeover waits for the drop
		return b.Each(func(index uint32) bool {
			k := fsm.ChunkKey{File: b.File, Index: index}
			switch {
			case !v.Chunk(k, &c) || !wanted(k, &c):
			case MayDrop(Judged(e.sessions, e.leader.LeftOut()), k, &c, server) != Drop:
			case mayReturn && mayRebuild && slices.Contains(c.Insync, server) && e.soundMembers(k, &c) == 1:
				kept.add(k)
			default:
				drops.add(k, &fsmpb.Change{Version: c.Version, Drop: []uint32{server}})
			}
			return drops.count < maxEntry
		})
	})
	e.kept[server] = kept.keys
}

func (e *Engine) soundMembers(k fsm.ChunkKey, c *fsm.Chunk) (n int) {
	for _, server := range c.Insync {
		if e.sessions.Sound(server, k) {
			n++
		}
	}
	return n
}

// scanKept plans the rebuilds of the chunks whose members stay until they are replaced, and drops
// those that are.
func (p *planner) scanKept() {
	maps.DeleteFunc(p.kept, func(server uint32, _ []fsm.ChunkKey) bool { return p.stopped || p.sessions.Get(server) != nil })
	seen := map[fsm.ChunkKey]bool{}
	for _, keys := range p.kept {
		for _, k := range keys {
			if !seen[k] && !p.replaceKept(k) {
				return
			}
			seen[k] = true
		}
	}
}

// replaceKept decides about a chunk as if its kept members had left. It returns false if enough
// chunks are being rebuilt.
func (p *planner) replaceKept(k fsm.ChunkKey) bool {
	var c fsm.Chunk
	if p.active[k] != nil || !p.view.Chunk(k, &c) {
		return true
	}
	staying := slices.DeleteFunc(slices.Clone(c.Insync), func(server uint32) bool {
		_, kept := p.kept[server]
		return kept
	})
	leaving := without(c.Insync, staying)
	if len(leaving) == 0 || len(staying) == 0 {
		return true
	}
	if p.soundMembers(k, &c) >= safeCopies && p.orphans.count < maxEntry {
		p.orphans.add(k, &fsmpb.Change{Version: c.Version, Drop: leaving})
		return true
	}
	c.Insync = staying
	for _, server := range leaving {
		c.Former = append(c.Former, fsm.FormerMember{Server: server})
	}
	return p.decide(k, &c)
}

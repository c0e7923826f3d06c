package status

import (
	"slices"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
)

// Degradation counts chunks that are worse off than the number of their in-sync replicas says,
// because some of these replicas are unverified or on servers that are down.
type Degradation struct {
	degraded, unwritable uint64   // not among those that the metadata count
	lost                 uint64   // no server can serve them now
	unverified           uint64   // of the lost ones: a server that is up has an unverified replica
	awaited              []uint32 // some of the servers that have replicas and are not up
}

// Lost returns the number of chunks that no server can serve now.
func (a Degradation) Lost() uint64 { return a.lost }

// maxAwaited bounds the missing servers that are named for each file.
const maxAwaited = 16

// await adds a server that has replicas and is not up.
func (a *Degradation) await(server uint32) {
	if i, known := slices.BinarySearch(a.awaited, server); !known && len(a.awaited) < maxAwaited {
		a.awaited = slices.Insert(a.awaited, i, server)
	}
}

func (a *Degradation) add(b Degradation) {
	a.degraded += b.degraded
	a.unwritable += b.unwritable
	a.lost += b.lost
	a.unverified += b.unverified
	for _, s := range b.awaited {
		a.await(s)
	}
}

// On returns the counts of the metadata, corrected by the degraded chunks.
func (a Degradation) On(n fsm.Counts) fsm.Counts {
	n.Degraded = min(n.Degraded+a.degraded, n.Chunks) // the count may be of a moment before
	n.Unwritable = min(n.Unwritable+a.unwritable, n.Chunks)
	return n
}

// faring corrects the counts of all chunks, which the metadata gives as n, by those that are
// degraded.
func (sv *surveyor) faring(v *fsm.View, n fsm.Counts) (now fsm.Counts, lost uint64) {
	all := sv.chunkSurvey(v).total
	return all.On(n), all.lost
}

func (sv *surveyor) countDegraded(v *fsm.View) (map[uint64]Degradation, states) {
	out, judge := map[uint64]Degradation{}, sv.newJudge(v)
	var c fsm.Chunk
	for _, s := range v.Servers() {
		if judge.expected(s.Id) {
			continue
		}
		count := func(k fsm.ChunkKey) bool {
			if !v.Chunk(k, &c) {
				return true
			}
			// Each chunk is found once: with the first of its servers that cannot serve it.
			good, first := judge.servable(k, &c)
			if first != s.Id {
				return true
			}
			if f := judge.file(k.File); f != nil {
				judge.count(k, &c, good)
				a := out[k.File]
				a.add(degradationOf(good, len(c.Insync), f.Policy))
				if good == 0 && sv.hasUnverified(k, &c) {
					a.unverified++
				}
				sv.awaited(c.Insync, &a)
				out[k.File] = a
			}
			return true
		}
		if session := sv.sessions.Get(s.Id); session != nil {
			for _, k := range session.Unsound(maxInventoryKeys) {
				count(k)
			}
			continue
		}
		v.Replicas(s.Id, func(b *fsm.Block) bool {
			return b.Each(func(index uint32) bool { return count(fsm.ChunkKey{File: b.File, Index: index}) })
		})
	}
	sv.countFormers(v, out)
	judge.countWatched()
	judge.countSurplus()
	return out, judge.states
}

// unusable reports whether clients cannot use the replicas of a server now.
func (sv *surveyor) unusable(server uint32) bool {
	return sv.sessions.Get(server) == nil || sv.sessions.Held(server)
}

// brokenPaths returns the running servers that the holder of a file cannot reach.
func brokenPaths(r *sessions.Registry, v *fsm.View, file uint64) sessions.BrokenPaths {
	return r.Paths.Broken(v.Node(file).GetHolder().GetId())
}

// awaited adds those of a chunk's servers that are unusable.
func (sv *surveyor) awaited(servers []uint32, a *Degradation) {
	for _, s := range servers {
		if sv.unusable(s) {
			a.await(s)
		}
	}
}

// maxWatched is how many chunks without enough replicas are searched for the servers that had some
// before.
const maxWatched = 4096

// countFormers adds the servers that are down and had replicas which were given up since. It begins
// with the chunks that have the fewest replicas.
func (sv *surveyor) countFormers(v *fsm.View, out map[uint64]Degradation) {
	var c fsm.Chunk
	seen := 0
	v.Watch(0, fsm.ChunkKey{}, func(_ int, k fsm.ChunkKey) bool {
		if seen++; v.Chunk(k, &c) {
			a, broken := out[k.File], brokenPaths(sv.sessions, v, k.File)
			for _, f := range c.Former {
				if (sv.unusable(f.Server) || broken.Has(f.Server)) && !f.Corrupt {
					a.await(f.Server)
				}
			}
			out[k.File] = a
		}
		return seen < maxWatched
	})
}

// degradationOf judges a chunk if only good of its in-sync replicas can be used now.
func degradationOf(good, insync int, p fsm.Policy) (a Degradation) {
	if good < int(p.Norm) && insync >= int(p.Norm) {
		a.degraded = 1
	}
	if good < int(p.Min) && insync >= int(p.Min) {
		a.unwritable = 1
	}
	if good == 0 {
		a.lost = 1
	}
	return a
}

// maxInventoryKeys bounds a list of unverified replicas.
const maxInventoryKeys = 1 << 22

// servable counts the in-sync replicas that can serve a chunk now; bad is the server of the first
// that cannot, or 0. Replicas on servers that have not yet had the time to attach to this leader
// count as good.
func (j *judge) servable(k fsm.ChunkKey, c *fsm.Chunk) (good int, bad uint32) {
	for _, s := range c.Insync {
		switch {
		case j.sessions.Sound(s, k), j.expected(s):
			good++
		case bad == 0:
			bad = s
		}
	}
	return good, bad
}

// Package balance decides about the places of a chunk's replicas: which replicas count, which one
// to remove when there are too many, which one would be better elsewhere, and which servers have
// more than their share. It also ranks the users of free space (budget.go).
//
// # DESIGN
//
// Invariant: nothing here lowers redundancy. A better place is only proposed in addition to the
// existing ones, and a member is only named as superfluous when the others that count are as many
// as the norm. Every decision follows from the chunk's record and the fleet at one moment. So if a
// move was interrupted, or its leader has ended, the next leader finds a chunk with one replica too
// many, or a replica that is still misplaced.
//
// A replica counts if its server is neither releasing nor dropped. When there are too many, the
// first to go is one that does not count; then one that shares a failure domain; then the one whose
// tier is farthest from the policy's; then the one on the server with most above its share.
//
// A server's share of the data on its tier is proportional to its capacity over its load. Balancing
// begins when a server is off by more than Begin of its share, and ends when none is off by more
// than End. A move is made only if it leaves both servers nearer to their shares, and the target no
// fuller than the source was. The Ledger counts a move at once, since heartbeats tell its effect
// only later. A server with a slow disk gets fewer new replicas, so it may stay below its share
// (speed.go).
//
// Plain functions over what the caller collected; no goroutines, and no lock but that of Claims.
package balance

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/topology"
)

// RoomChunks is how many chunks must fit on a server before a replica moves there for its tier or
// failure domain.
const RoomChunks = 2

// Server is a chunk server as it is now.
type Server struct {
	topology.Place
	Tier     uint32
	Active   bool // up, and its disk is not failing
	Held     bool // its clients got no answer lately: it gets replicas only if no other server can
	Leaving  bool // releasing or dropped: its replicas do not count
	Free     uint64
	Used     uint64
	Disk     uint64 // number of the file system that it shares with other servers; 0: not known
	Replicas uint64
	Load     float64 // now; 0 idle, a server with load 1 gets half as much
	Steady   float64 // over the last half hour or so; a server with load 1 has half the share

	Reserved uint64 // of Free, kept for overwrites of packed data
	Headroom uint64 // of Free, kept from background work in addition
	Pending  uint64 // bytes that work in flight may still take on its file system
	Wanted   bool   // paused work waits for its space

	Service  time.Duration // how long one transfer keeps its disk busy; 0: not known
	Handicap float64       // fraction of its weight that it loses for a slow disk (RateDisks)
}

// Fleet is all chunk servers by number.
type Fleet map[uint32]*Server

// Candidates returns the servers that may get replicas, by number.
func (f Fleet) Candidates() []placement.Candidate { return f.candidates(false) }

// Reserve returns the servers that get replicas only if no candidate can.
func (f Fleet) Reserve() []placement.Candidate { return f.candidates(true) }

func (f Fleet) candidates(held bool) (all []placement.Candidate) {
	for _, id := range slices.Sorted(maps.Keys(f)) {
		if s := f[id]; s.Active && !s.Leaving && s.Held == held {
			all = append(all, placement.Candidate{Place: s.Place, Tier: s.Tier, Free: s.Free, Load: s.Load, Handicap: s.Handicap})
		}
	}
	return all
}

// Place returns where a server is.
func (f Fleet) Place(server uint32) topology.Place {
	if s := f[server]; s != nil {
		return s.Place
	}
	return topology.Place{Server: server}
}

// Places returns where several servers are.
func (f Fleet) Places(servers []uint32) (out []topology.Place) {
	for _, s := range servers {
		out = append(out, f.Place(s))
	}
	return out
}

// Leaving tells whether a server's replicas do not count.
func (f Fleet) Leaving(server uint32) bool {
	s := f[server]
	return s == nil || s.Leaving
}

// Staying returns those of the servers whose replicas count.
func (f Fleet) Staying(servers []uint32) (out []uint32) {
	for _, s := range servers {
		if !f.Leaving(s) {
			out = append(out, s)
		}
	}
	return out
}

// Superfluous returns the member to remove first; none if fewer than norm would count without it.
func (f Fleet) Superfluous(insync []uint32, norm int, want placement.Want, l *Ledger) (uint32, bool) {
	staying := f.Staying(insync)
	if len(staying) < norm || len(insync) <= norm {
		return 0, false
	}
	worst := slices.MaxFunc(insync, func(a, b uint32) int {
		return cmp.Or(
			compareBools(f.Leaving(a), f.Leaving(b)),
			cmp.Compare(f.conflicts(a, staying, want.Domain), f.conflicts(b, staying, want.Domain)),
			cmp.Compare(f.astray(a, want.Tier), f.astray(b, want.Tier)),
			cmp.Compare(l.excess(a), l.excess(b)),
			cmp.Compare(a, b))
	})
	return worst, true
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// conflicts counts the other members that share a failure domain with a member.
func (f Fleet) conflicts(server uint32, members []uint32, domain string) (n int) {
	for _, m := range members {
		if m != server && topology.Together(domain, f.Place(server), f.Place(m)) {
			n++
		}
	}
	return n
}

func (f Fleet) astray(server, tier uint32) int {
	if s := f[server]; s != nil {
		return placement.Astray(tier, s.Tier)
	}
	return 0
}

// WellPlaced reports whether all members are on the wanted tier, and in separate failure domains.
func (f Fleet) WellPlaced(members []uint32, want placement.Want) bool {
	for i, server := range members {
		if f.astray(server, want.Tier) > 0 || f.conflicts(server, members[:i], want.Domain) > 0 {
			return false
		}
	}
	return true
}

// Better returns servers that should have a replica in place of one that shares a failure domain or
// is on the wrong tier. None of them is a member, and the best comes first. room is the free space
// that a target needs.
func (f Fleet) Better(insync []uint32, want placement.Want, candidates []placement.Candidate, room uint64) (uint32, bool) {
	_, to, found := f.Misplaced(insync, want, candidates, room)
	return to, found
}

// Misplaced is Better, and also returns the member that the server replaces. It reads the
// candidates only for a member that is misplaced.
func (f Fleet) Misplaced(insync []uint32, want placement.Want, candidates []placement.Candidate, room uint64) (from, to uint32, found bool) {
	staying := f.Staying(insync)
	for _, victim := range staying {
		conflict, astray := f.conflicts(victim, staying, want.Domain) > 0, f.astray(victim, want.Tier)
		if !conflict && astray == 0 {
			continue
		}
		others := f.Places(without(staying, victim))
		best, found := placement.Candidate{}, false
		for _, c := range candidates {
			nearer := placement.Astray(want.Tier, c.Tier)
			if !conflict && nearer >= astray {
				continue
			}
			if c.Free < room || slices.Contains(insync, c.Server) || !placement.Fits(c.Place, want.Domain, others) {
				continue
			}
			if !found || cmp.Or(cmp.Compare(nearer, placement.Astray(want.Tier, best.Tier)), cmp.Compare(best.Free, c.Free)) < 0 {
				best, found = c, true
			}
		}
		if found {
			return victim, best.Server, true
		}
	}
	return 0, 0, false
}

func without(list []uint32, server uint32) []uint32 {
	return slices.DeleteFunc(slices.Clone(list), func(s uint32) bool { return s == server })
}

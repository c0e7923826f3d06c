package balance

import (
	"math"
	"slices"

	"pstorage/meta/chunks/placement"
	"pstorage/meta/fsm"
)

const (
	// Begin is the part of its share that a server must be off by for balancing to begin. Balancing
	// ends when no server is off by more than End.
	Begin = 0.10
	End   = 0.04
)

// account has the bytes on one server, and its share.
type account struct {
	used, share float64
	replica     float64 // size of one, on average
}

// Ledger has the used space and the share of each server that takes part in balancing.
type Ledger struct {
	fleet    Fleet
	accounts map[uint32]*account
}

// NewLedger counts the data of a fleet. Servers that are not active, or leave, take no part.
func NewLedger(f Fleet) *Ledger {
	l := &Ledger{fleet: f, accounts: map[uint32]*account{}}
	for id, s := range f {
		if !s.Active || s.Leaving {
			continue
		}
		a := &account{used: float64(s.Used), share: float64(s.Used+s.Free) / (1 + s.Steady)}
		if s.Replicas > 0 {
			a.replica = a.used / float64(s.Replicas)
		}
		l.accounts[id] = a
	}
	l.tolerateHandicaps()
	var used, weight [4]float64
	for id, a := range l.accounts {
		used[tierOf(f[id])] += a.used
		weight[tierOf(f[id])] += a.share
	}
	for id, a := range l.accounts {
		t := tierOf(f[id])
		if weight[t] > 0 {
			a.share *= used[t] / weight[t]
		}
	}
	return l
}

func tierOf(s *Server) int { return int(min(s.Tier, 3)) }

// excess is the part of its share that a server has too much, or, if negative, too little; 0 for a
// nil ledger.
func (l *Ledger) excess(server uint32) float64 {
	if l == nil || l.accounts[server] == nil {
		return 0
	}
	a := l.accounts[server]
	return (a.used - a.share) / max(a.share, 1)
}

// Uneven tells whether some server is off by more than the given part of its share, and by more
// than a replica.
func (l *Ledger) Uneven(part float64) bool {
	typical := l.Typical()
	for _, a := range l.accounts {
		if off := math.Abs(a.used - a.share); off > part*a.share && off > typical {
			return true
		}
	}
	return false
}

// Typical returns the size of a replica: the largest average of any server.
func (l *Ledger) Typical() (size float64) {
	for _, a := range l.accounts {
		size = max(size, a.replica)
	}
	return size
}

// Wanted returns how much of the data on servers above their share should move elsewhere: 0 to 1.
func (l *Ledger) Wanted() float64 {
	over, have := 0.0, 0.0
	for _, a := range l.accounts {
		if a.used > a.share {
			over += a.used - a.share
			have += a.used
		}
	}
	if have == 0 {
		return 0
	}
	return over / have
}

// Receivers returns the candidates that a move may be worth making to.
func (l *Ledger) Receivers(candidates []placement.Candidate) []placement.Candidate {
	var overfull [fsm.Tiers]bool
	for id := range l.accounts {
		if l.excess(id) > End/2 {
			overfull[tierOf(l.fleet[id])] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(candidates), func(c placement.Candidate) bool {
		e := l.excess(c.Server)
		return e >= 0 || e >= -End/2 && !overfull[tierOf(l.fleet[c.Server])]
	})
}

// MoveOf chooses a member of a chunk and a server to move its replica or shard to, if that leaves
// both nearer to their shares. It counts the move. For size 0 it takes the source's average.
func (l *Ledger) MoveOf(size float64, insync []uint32, want placement.Want, candidates []placement.Candidate) (from, to uint32, found bool) {
	staying := l.fleet.Staying(insync)
	from, found = l.fullest(staying)
	if !found {
		return 0, 0, false
	}
	others, source := l.fleet.Places(without(staying, from)), l.accounts[from]
	if size == 0 {
		size = max(source.replica, 1)
	}
	found = false
	for _, c := range candidates {
		target := l.accounts[c.Server]
		if target == nil || c.Tier != l.fleet[from].Tier || float64(c.Free) < 2*size || slices.Contains(insync, c.Server) ||
			!placement.Fits(c.Place, want.Domain, others) || !nearer(source, target, size) || !l.worth(from, c.Server) {
			continue
		}
		if !found || l.excess(c.Server) < l.excess(to) {
			to, found = c.Server, true
		}
	}
	if found {
		source.used -= size
		l.accounts[to].used += size
	}
	return from, to, found
}

// worth tells whether a move between two servers is worth it: one of them is off its share by more
// than half of End.
func (l *Ledger) worth(from, to uint32) bool { return l.excess(from) > End/2 || l.excess(to) < -End/2 }

// fullest returns the member that is most above its share.
func (l *Ledger) fullest(members []uint32) (worst uint32, found bool) {
	for _, m := range members {
		if e := l.excess(m); l.accounts[m] != nil && e > 0 && (!found || e > l.excess(worst)) {
			worst, found = m, true
		}
	}
	return worst, found
}

// nearer tells whether the move of one replica brings both servers nearer to their shares, and
// leaves the target no fuller, for its share, than the source was.
func nearer(source, target *account, size float64) bool {
	return target.used+size <= target.share+size/2 && source.used-size >= source.share-size/2 &&
		target.used < target.share && source.used > source.share &&
		(target.used+size)*source.share <= source.used*target.share
}

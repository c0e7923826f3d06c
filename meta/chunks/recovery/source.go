package recovery

import (
	"slices"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/rules"
)

// resolution is the decision on a chunk's replicas by R6. The zero value means to wait.
type resolution struct {
	drop       []uint32
	corrupt    bool     // no rebuild may start from those in drop
	source     uint32   // to be cleared, if not 0
	others     []uint32 // the members that leave afterwards
	last       bool     // if the source fails, no other replica that has lost as little can replace it
	lastResort bool     // no other member at all can replace it
	lost       bool     // the source has lost power, too, and with that unflushed writes (R9loss)
	helpers    []uint32 // the others that have lost no more than the source, and may have good copies of its bad blocks (R6copy)
	behind     []uint32 // the others that may have lost more, but have all flushed writes (R6flushed)
	absent     []uint32 // the members that are down. If there are any, the clearing is only a trial, after which they leave (R6trial)
}

// rank is a row of ranking.
type rank struct {
	unverified bool
	freshness  freshness
	damage     damage
	decide     func(choice) resolution
}

// ranking orders the members that are up. The first row that matches one decides about the chunk.
// If none does, the chunk waits. testdata/decisions.txt has the result of every combination.
var ranking = []rank{
	{false, current, intact, choice.dropUnsound},
	{true, current, intact, choice.clear}, // R6prefer
	{true, flushed, intact, choice.clear},
	{true, anyFreshness, refused, choice.clear},
	{true, current, partial, choice.clearAsLastResort}, // R6last
	{true, flushed, partial, choice.clearAsLastResort},
	{false, current, partial, choice.dropOutdated},
	{true, outdated, intact, choice.clear},
	{true, outdated, partial, choice.clearAsLastResort},
}

func (r rank) matches(c condition) bool {
	return c.unverified() == r.unverified && c.freshness()&r.freshness != 0 && c.damage()&r.damage != 0
}

// choice is a row of ranking, applied to a chunk.
type choice struct {
	rank
	members []condition // that are up
	which   int         // chooses among equally good sources
	left    rules.Set
}

// resolveChunk applies R6 to the replicas in sync of a chunk. which chooses among equally good
// sources.
func resolveChunk(all []condition, which int, left rules.Set) resolution {
	up := slices.DeleteFunc(slices.Clone(all), func(c condition) bool { return c.gone || !c.up })
	down := serversOf(all, func(c condition) bool { return !c.gone && !c.up })
	row := slices.IndexFunc(ranking, func(r rank) bool { return slices.ContainsFunc(up, r.matches) })
	if len(down) > 0 && left.Has(rules.R6confirm) {
		row = 0
	}
	if row < 0 {
		return resolution{}
	}
	r := ranking[row].decide(choice{ranking[row], up, which, left})
	switch {
	case row > 0 && len(down) > 0:
		return r.asTrial(up, down)
	case r.source != 0:
		r.others = append(r.others, serversOf(all, func(c condition) bool { return c.gone })...)
	}
	return r
}

// asTrial adapts a decision to members that are down. No member is dropped for their sake
// (R6confirm), and a source that may lack flushed writes cannot replace them. No loss is recorded
// before a trial, so the source must not take the blocks of members that have lost more.
func (r resolution) asTrial(up []condition, down []uint32) resolution {
	i := slices.IndexFunc(up, func(c condition) bool { return c.server == r.source })
	if i < 0 || up[i].freshness() == outdated {
		return resolution{}
	}
	asked, source := slices.Concat(r.helpers, r.behind), up[i].freshness()
	r.helpers = serversOf(up, func(c condition) bool { return slices.Contains(r.helpers, c.server) && c.freshness() <= source })
	r.behind = serversOf(up, func(c condition) bool {
		return slices.Contains(asked, c.server) && !slices.Contains(r.helpers, c.server) && c.freshness() != outdated
	})
	r.others, r.absent = nil, down
	return r
}

// dropUnsound drops corrupt replicas first. A later step drops the others, from which rebuilds can
// start.
func (ch choice) dropUnsound() resolution {
	if corrupt := serversOf(ch.members, func(c condition) bool { return c.level == sessions.Corrupt }); corrupt != nil {
		return resolution{drop: corrupt, corrupt: true}
	}
	return resolution{drop: serversOf(ch.members, func(c condition) bool { return !ch.matches(c) })}
}

// dropOutdated keeps a corrupt member from being replaced by, or repaired from, outdated ones.
func (ch choice) dropOutdated() resolution {
	return resolution{drop: serversOf(ch.members, func(c condition) bool { return c.freshness() == outdated })}
}

// pick returns one of the candidates, and all other members.
func (ch choice) pick(candidate func(condition) bool) (source condition, others []condition) {
	candidates := serversOf(ch.members, candidate)
	i := slices.IndexFunc(ch.members, func(c condition) bool { return c.server == candidates[ch.which%len(candidates)] })
	return ch.members[i], slices.Delete(slices.Clone(ch.members), i, i+1)
}

// preferred avoids a torn journal, whose last records may have been durable before they were
// damaged (R6prefer).
func (ch choice) preferred(c condition) bool {
	if ch.left.Has(rules.R6prefer) {
		return c.damage() <= refused
	}
	return ch.matches(c) && (!c.torn || !slices.ContainsFunc(ch.members, func(o condition) bool { return ch.matches(o) && !o.torn }))
}

// clear chooses a source that may refuse, so that another member gets its turn.
func (ch choice) clear() resolution {
	source, others := ch.pick(ch.preferred)
	r := resolution{source: source.server, last: true, lastResort: len(others) == 0}
	r.lost = source.freshness() != current || source.damage() == refused && // it may take blocks of members that have lost more
		slices.ContainsFunc(others, func(c condition) bool { return c.cause() != sessions.ProcessDied })
	for _, c := range others {
		r.others = append(r.others, c.server)
		if ch.matches(c) && c.damage() == intact && c.freshness() != outdated {
			r.last = false
		}
		switch {
		case ch.matches(c), c.damage() == refused && c.freshness() <= source.freshness():
			r.helpers = append(r.helpers, c.server)
		case c.salvageable() && (r.lost || c.cause() == sessions.ProcessDied):
			r.helpers = append(r.helpers, c.server)
		case c.salvageable(), c.freshness() == flushed:
			r.behind = append(r.behind, c.server)
		}
	}
	return r
}

// clearAsLastResort chooses a source that has lost files or blocks (R6last). It takes the blocks
// that the others have, and its repair reports what is lost.
func (ch choice) clearAsLastResort() resolution {
	source, others := ch.pick(ch.matches)
	r := resolution{source: source.server, last: true, lastResort: true, lost: source.freshness() != current}
	for _, c := range others {
		r.others = append(r.others, c.server)
		if c.salvageable() || c.cause() == source.cause() {
			r.helpers = append(r.helpers, c.server)
			r.lost = r.lost || c.freshness() != current
		}
	}
	return r
}

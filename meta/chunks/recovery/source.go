package recovery

import (
	"slices"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/rules"
)

// chooseSource prefers a replica whose operating system has not failed since it was open: that has
// every acknowledged write (R6prefer). Among equals, it avoids a torn journal, whose last records
// may have been durable before they were damaged.
func chooseSource(unsound []condition, which int, left rules.Set) (r resolution) {
	best := sessions.Missing
	for _, c := range unsound {
		best = min(best, c.level)
	}
	if best >= sessions.Outdated {
		if r, decided := chooseDamagedSource(unsound, best); decided {
			return r
		}
	}
	var good []uint32
	allTorn := !slices.ContainsFunc(unsound, func(c condition) bool { return c.level == best && !c.torn })
	for _, c := range unsound {
		if c.level == best && (allTorn || !c.torn) || left.Has(rules.R6prefer) && c.level < sessions.Missing {
			good = append(good, c.server)
		}
	}
	r.source, r.last, r.lastResort = good[which%len(good)], true, len(unsound) == 1
	r.lost = slices.ContainsFunc(unsound, func(c condition) bool { return c.server == r.source && c.level >= sessions.MachineDied })
	for _, c := range unsound {
		if c.server == r.source {
			continue
		}
		r.last = r.last && (c.level > best || c.level >= sessions.Unreadable)
		r.others = append(r.others, c.server)
		// An unreadable one was chosen before, since none had lost less.
		if c.level == best || c.level == sessions.Unreadable || c.damaged() && (r.lost || c.crash.Cause == sessions.ProcessDied) {
			r.helpers = append(r.helpers, c.server)
		} else if c.level == sessions.MachineDied || c.damaged() {
			r.behind = append(r.behind, c.server)
		}
	}
	return r
}

// damaged reports whether a replica is corrupt or was refused as the source, but has every flushed
// write in its other blocks.
func (c condition) damaged() bool {
	return c.crash.Cause != sessions.Outdated && (c.level == sessions.Corrupt || c.level == sessions.Missing && c.crash.Cause != sessions.Sound)
}

// chooseDamagedSource handles a chunk of which every member is damaged or outdated (R6last). A
// crashed one becomes the source with the blocks that the others have, and its repair reports what
// is lost. That is better than the old data of an outdated one, which is left to chooseSource.
func chooseDamagedSource(unsound []condition, best sessions.Health) (r resolution, decided bool) {
	source := condition{crash: sessions.Crash{Cause: sessions.Missing}}
	for _, c := range unsound {
		if c.level >= sessions.Missing && c.crash.MayBeCleared() && c.crash.Cause < source.crash.Cause {
			source = c
		}
	}
	if source.crash.Cause >= sessions.Outdated {
		if slices.ContainsFunc(unsound, func(c condition) bool { return c.level == sessions.Corrupt && c.crash.Cause == sessions.Sound }) {
			for _, c := range unsound { // the repair of that one must not take their blocks
				if c.level == sessions.Outdated || c.crash.Cause == sessions.Outdated {
					r.drop = append(r.drop, c.server)
				}
			}
			return r, true
		}
		if best == sessions.Outdated || source.server == 0 {
			return r, best != sessions.Outdated
		}
	}
	r.source, r.last, r.lastResort = source.server, true, true
	for _, c := range unsound {
		helps := c.damaged() || c.crash.Cause == source.crash.Cause
		r.lost = r.lost || helps && c.crash.Cause >= sessions.MachineDied
		if c.server == r.source {
			continue
		}
		if r.others = append(r.others, c.server); helps {
			r.helpers = append(r.helpers, c.server)
		}
	}
	return r, true
}

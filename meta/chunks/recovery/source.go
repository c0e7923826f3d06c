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
	switch {
	case best < sessions.Outdated:
	case len(lastResorts(unsound, sessions.ProcessDied)) > 0:
		return chooseLastResort(unsound, sessions.ProcessDied, which)
	case len(lastResorts(unsound, sessions.MachineDied)) > 0:
		return chooseLastResort(unsound, sessions.MachineDied, which)
	case slices.ContainsFunc(unsound, condition.repairable):
		return dropOutdated(unsound)
	case best > sessions.Outdated:
		return chooseLastResort(unsound, sessions.Outdated, which)
	}
	var good []uint32
	allTorn := !slices.ContainsFunc(unsound, func(c condition) bool { return c.level == best && !c.torn })
	for _, c := range unsound {
		if c.level == best && (allTorn || !c.torn) || left.Has(rules.R6prefer) && c.level < sessions.Missing {
			good = append(good, c.server)
		}
	}
	r.source, r.last, r.lastResort = good[which%len(good)], true, len(unsound) == 1
	r.lost = slices.ContainsFunc(unsound, func(c condition) bool { return c.server == r.source && c.level >= sessions.MachineDied }) &&
		slices.ContainsFunc(unsound, func(c condition) bool { return c.crash.Cause != sessions.ProcessDied }) // a refusal loses no writes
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

// repairable reports whether a replica is corrupt but verified, and can be repaired in place.
func (c condition) repairable() bool {
	return c.level == sessions.Corrupt && c.crash.Cause == sessions.Sound
}

// verified reports whether a replica is sound or repairable.
func (c condition) verified() bool { return c.level == sessions.Sound || c.repairable() }

// dropOutdated keeps a corrupt member from being replaced by, or repaired from, outdated ones.
func dropOutdated(unsound []condition) (r resolution) {
	for _, c := range unsound {
		if c.level == sessions.Outdated || c.crash.Cause == sessions.Outdated {
			r.drop = append(r.drop, c.server)
		}
	}
	return r
}

// lastResorts returns the damaged replicas that are unverified for a cause, and may yet be cleared.
func lastResorts(unsound []condition, cause sessions.Health) (servers []uint32) {
	for _, c := range unsound {
		if c.level >= sessions.Missing && c.crash == (sessions.Crash{Cause: cause}) {
			servers = append(servers, c.server)
		}
	}
	return servers
}

// chooseLastResort makes one of lastResorts the source (R6last). It takes the blocks that the
// others have, and its repair reports what is lost.
func chooseLastResort(unsound []condition, cause sessions.Health, which int) (r resolution) {
	candidates := lastResorts(unsound, cause)
	if len(candidates) == 0 {
		return r
	}
	r.source, r.last, r.lastResort = candidates[which%len(candidates)], true, true
	for _, c := range unsound {
		helps := c.damaged() || c.crash.Cause == cause
		r.lost = r.lost || helps && c.crash.Cause >= sessions.MachineDied
		if c.server == r.source {
			continue
		}
		if r.others = append(r.others, c.server); helps {
			r.helpers = append(r.helpers, c.server)
		}
	}
	return r
}

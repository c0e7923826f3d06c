package events

import (
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/monitoring/health"
)

// blocks reports whether users wait because of a condition, or cannot read their data.
func blocks(c health.Condition) bool {
	return c.Severity == health.Blocked || c.Severity == health.Failure
}

// severityOf returns the severity of a condition's event now.
func (r *record) severityOf(c health.Condition, kind Kind) Severity {
	age := r.now.Sub(later(c.Since, r.followed[c.Identity()]))
	inMaintenance := c.Cause.Code == catalog.HostMaintenance // which becomes overdue itself
	switch {
	case !c.Planned:
		return severities[kind.LevelAt(age, blocks(c))]
	case kind.Overdue > 0 && age >= kind.Overdue && !inMaintenance:
		return Error
	}
	return Info
}

// noteFollowers updates when each condition last followed another. Its age counts from then. So the
// last daemon of a booting host raises no alert, and one that fails to start does.
func noteFollowers(before map[health.Identity]time.Time, holding health.List) map[health.Identity]time.Time {
	now := map[health.Identity]time.Time{}
	for _, c := range holding {
		if last, followed := before[c.Identity()]; c.Follows {
			now[c.Identity()] = time.Now()
		} else if followed {
			now[c.Identity()] = last
		}
	}
	return now
}

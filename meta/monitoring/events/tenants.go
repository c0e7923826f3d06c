package events

import (
	"maps"
	"time"
)

// tenantBudgets limits the events of each tenant to many per hour. They do not count toward the
// bounds of their kinds, so a tenant cannot suppress the events of others.
type tenantBudgets map[string]tenantBudget

type tenantBudget struct {
	since time.Time
	spent int
}

// spend counts an event, and reports whether the tenant's budget covers it.
func (all *tenantBudgets) spend(tenant string, now time.Time) bool {
	if *all == nil {
		*all = tenantBudgets{}
	}
	maps.DeleteFunc(*all, func(_ string, b tenantBudget) bool { return now.Sub(b.since) >= time.Hour })
	b, known := (*all)[tenant]
	if !known {
		b.since = now
	}
	b.spent++
	(*all)[tenant] = b
	return b.spent <= many
}

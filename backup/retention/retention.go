// Package retention decides which backups a policy keeps.
//
// # DESIGN
//
// Invariants:
//
//   - The newest backup of a series is kept, both by sequence and by date.
//   - The policy counts periods that have a backup, not elapsed time. Backups therefore do not
//     expire while no new ones are made, whatever the clock says.
//   - A backup that is dated in the future is kept and uses no part of the policy.
//   - A backup that was made outside a schedule's periods takes the place of no scheduled one.
//   - A group is kept or expires as a whole, with one exception. The backups of a series that has
//     ended never expire, so they keep the rest of their groups only as far as the policy reaches.
//
// Plain functions; no goroutines, no locks.
package retention

import (
	"cmp"
	"slices"
	"time"
)

// MaxSkew is how far a backup may be dated ahead of the clock and still count as current.
const MaxSkew = 5 * time.Minute

// Policy says how many backups of each series to keep. A backup is kept if any rule selects it.
// Periods are in UTC, and weeks begin on Monday.
type Policy struct {
	Last                           int // the most recent backups
	Hourly, Daily, Weekly, Monthly int // the last backup of each of that many periods

	Delay time.Duration // of the beginning of every period
}

// IsZero reports whether the policy has no rule. Such a policy keeps everything.
func (p Policy) IsZero() bool { return max(p.Last, p.Hourly, p.Daily, p.Weekly, p.Monthly) <= 0 }

// Covers reports whether the policy is certain to keep everything that another one keeps.
func (p Policy) Covers(other Policy) bool {
	if p.IsZero() || other.IsZero() {
		return p.IsZero()
	}
	asMany := p.Last >= other.Last && p.Hourly >= other.Hourly && p.Daily >= other.Daily && p.Weekly >= other.Weekly && p.Monthly >= other.Monthly
	samePeriods := p.Delay == other.Delay && p.shortestRule() == other.shortestRule() // that rule keeps the extra backups
	return asMany && samePeriods
}

// shortestRule returns the index of the rule with the shortest period, or -1.
func (p Policy) shortestRule() int {
	return slices.IndexFunc(p.rules(), func(r rule) bool { return r.count > 0 })
}

// Kind says why a backup was made.
type Kind int

// Kinds of backups.
const (
	Scheduled Kind = iota // the backup of one of a schedule's periods
	Manual                // without a schedule; it counts for the policy, but displaces no scheduled one
	// Extra is a further backup by a schedule within one period. It does not count for the policy,
	// and stays for as long as the rule with the shortest period reaches back to it.
	Extra
)

// Backup is what the decision depends on.
type Backup struct {
	Series string // the policy applies to each series separately
	Group  string // shared by backups that were taken at one moment; empty: none
	// GroupSize is the number of backups in the complete group.
	GroupSize int
	// Holder is the series of the member of its group that is useless without it; empty: none.
	Holder   string
	Sequence uint64 // order of creation within the series, independent of clocks
	Created  time.Time
	Kind     Kind
	Exempt   bool // the policy does not apply to it, but it keeps its group
	// Dependent is set if it belongs to no series, and stays as long as its holder or, without one,
	// its group does.
	Dependent bool
	// Final is set if it is the last backup of some data. It then stays for as many of the shortest
	// periods as the policy keeps, even if a later backup of the same period replaces it.
	Final bool
}

// Expired returns the indexes of the backups that the policy does not keep, in ascending order.
func Expired(p Policy, backups []Backup, now time.Time) (expired []int) {
	if p.IsZero() {
		return nil
	}
	keep := make([]bool, len(backups))
	series := map[string][]int{}
	for i, b := range backups {
		if keep[i] = b.Exempt || b.Created.After(now.Add(MaxSkew)); !keep[i] && !b.Dependent {
			series[b.Series] = append(series[b.Series], i)
		}
		keep[i] = keep[i] || b.Final && now.Sub(b.Created) < p.shortestSpan()
	}
	for _, members := range series {
		p.markSeries(backups, members, keep)
	}
	p.keepGroups(backups, series, keep)
	for i := range backups {
		if !keep[i] {
			expired = append(expired, i)
		}
	}
	return expired
}

// shortestSpan returns the time that the rule with the shortest period covers, or else a day.
func (p Policy) shortestSpan() time.Duration {
	const day = 24 * time.Hour
	return cmp.Or(time.Duration(p.Hourly)*time.Hour, time.Duration(p.Daily)*day, time.Duration(p.Weekly)*7*day, time.Duration(p.Monthly)*31*day, day)
}

// markSeries sets keep for the members of one series that the policy selects.
func (p Policy) markSeries(backups []Backup, members []int, keep []bool) {
	p.mark(backups, members, keep, nil) // the most recent ones, of any kind
	rules, shortest := p.rules(), p.shortestRule()
	if shortest < 0 {
		return
	}
	p.Last = 0
	p.mark(backups, ofKinds(backups, members, Scheduled), keep, p.rules())
	p.mark(backups, ofKinds(backups, members, Scheduled, Manual), keep, rules)
	for _, i := range ofKinds(backups, members, Extra) {
		keep[i] = keep[i] || !backups[i].Created.Before(rules[shortest].since)
	}
}

func ofKinds(backups []Backup, members []int, kinds ...Kind) []int {
	return slices.DeleteFunc(slices.Clone(members), func(i int) bool { return !slices.Contains(kinds, backups[i].Kind) })
}

// mark sets keep for the members of one series that a rule selects. It limits each rule that has
// used up its count to the periods since the oldest one that it has selected.
func (p Policy) mark(backups []Backup, members []int, keep []bool, rules []rule) {
	if len(members) == 0 {
		return
	}
	bySequence := func(i, j int) int { return cmp.Compare(backups[j].Sequence, backups[i].Sequence) }
	byDate := func(i, j int) int { return backups[j].Created.Compare(backups[i].Created) }

	slices.SortStableFunc(members, func(i, j int) int { return cmp.Or(bySequence(i, j), byDate(i, j)) })
	for _, i := range members[:min(max(p.Last, 1), len(members))] {
		keep[i] = true
	}
	slices.SortStableFunc(members, byDate)
	keep[members[0]] = true
	for k, r := range rules {
		var previous time.Time
		for n, i := range members {
			if start := r.start(backups[i].Created.UTC()); r.count > 0 && (n == 0 || !start.Equal(previous)) && !start.Before(r.since) {
				keep[i], previous = true, start
				r.count--
			}
		}
		if r.count == 0 {
			rules[k].since = previous
		}
	}
}

// rule keeps the last backup of each of count periods.
type rule struct {
	count int
	start func(time.Time) time.Time // of the period that contains a time
	since time.Time                 // earlier periods do not count
}

func (p Policy) rules() []rule {
	every := func(d time.Duration) func(time.Time) time.Time {
		return func(t time.Time) time.Time { return t.Add(-p.Delay).Truncate(d).Add(p.Delay) } // the zero time is a Monday
	}
	month := func(t time.Time) time.Time {
		year, month, _ := t.Add(-p.Delay).Date()
		return time.Date(year, month, 1, 0, 0, 0, 0, time.UTC).Add(p.Delay)
	}
	return []rule{
		{count: p.Hourly, start: every(time.Hour)},
		{count: p.Daily, start: every(24 * time.Hour)},
		{count: p.Weekly, start: every(7 * 24 * time.Hour)},
		{count: p.Monthly, start: month},
	}
}

package retention

import (
	"slices"
	"time"
)

// keepGroups extends keep to the other members of the groups that have a kept backup.
func (p Policy) keepGroups(backups []Backup, series map[string][]int, keep []bool) {
	groups, last := map[string][]int{}, map[string]time.Time{}
	for i, b := range backups {
		if b.Group != "" {
			groups[b.Group] = append(groups[b.Group], i)
		}
		if b.Created.After(last[b.Series]) {
			last[b.Series] = b.Created
		}
	}
	reached := make([]bool, len(backups))
	for _, members := range series {
		p.markReach(backups, members, groups, reached)
	}
	for _, group := range groups {
		kept := slices.DeleteFunc(slices.Clone(group), func(i int) bool { return !keep[i] })
		if len(kept) == 0 {
			continue
		}
		// A member can expire only if its series has continued after those of all kept ones.
		end, whole := time.Time{}, false
		for _, i := range kept {
			if whole = whole || backups[i].Dependent; last[backups[i].Series].After(end) {
				end = last[backups[i].Series]
			}
		}
		holders := map[string]bool{"": true}
		for _, i := range group {
			if b := backups[i]; !b.Dependent {
				keep[i] = keep[i] || whole || b.GroupSize == 0 || reached[i] || !last[b.Series].After(end)
				holders[b.Series] = keep[i]
			}
		}
		for _, i := range group {
			b := backups[i]
			keep[i] = keep[i] || holders[b.Holder] && (b.Holder != "" || b.Dependent)
		}
	}
}

// markReach marks the members of a series that even a series which has ended keeps. These are the
// ones that the policy selects among the members of groups, within the periods that it covers for
// the whole series. That preserves the groups of a volume that is also backed up alone.
//
// If the newest group is incomplete, the other series may only be failing, so all are marked.
func (p Policy) markReach(backups []Backup, members []int, groups map[string][]int, reached []bool) {
	grouped := slices.DeleteFunc(slices.Clone(members), func(i int) bool { return backups[i].GroupSize < 2 })
	if len(grouped) == 0 {
		return
	}
	rules := p.rules()
	p.mark(backups, ofKinds(backups, members, Scheduled, Manual), reached, rules) // the policy keeps these in any case
	p.mark(backups, ofKinds(backups, grouped, Scheduled, Manual), reached, rules)
	p.mark(backups, grouped, reached, nil) // the most recent ones, which sorts them
	if newest := backups[grouped[0]]; len(groups[newest.Group]) < newest.GroupSize {
		for _, i := range grouped {
			reached[i] = true
		}
	}
}

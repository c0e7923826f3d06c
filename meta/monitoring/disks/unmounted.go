package disks

import (
	"slices"
	"strings"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// unmounted returns a condition for each disk that its host is still trying to mount.
func (r *Registry) unmounted() (all []health.Condition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for from, last := range r.reports {
		if time.Since(last.at) > silentAfter {
			continue
		}
		for _, d := range last.unmounted {
			c := condition(&metapb.Disk{Host: from.host, Name: d.Mount, Uses: d.Uses}, UnmountedCode, "cannot be mounted: "+d.Reason)
			c.Advice = `run "pstorage unlock" on that host, or replace a lost disk with "pstorage disk replace"`
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b health.Condition) int { return strings.Compare(a.Object, b.Object) })
	return all
}

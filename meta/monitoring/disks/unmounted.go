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
			if len(d.Uses) == 0 { // its host cannot read it, so it may have a server all the same
				c.What = "cannot be mounted: " + d.Reason
			}
			c.Advice = `on that host, run "pstorage unlock", or if the disk is lost or has moved, "pstorage disk replace" or "pstorage disk remove"`
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b health.Condition) int { return strings.Compare(a.Object, b.Object) })
	return all
}

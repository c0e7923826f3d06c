package disks

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// serverKinds has the kinds of servers that cannot run without a disk, by their use of it.
var serverKinds = map[string]string{"chunks": health.ChunkServer, "journal": health.ChunkServer, "metadata": health.MetadataServer}

// unmounted returns a condition for each disk that its host is still trying to mount.
func (r *Registry) unmounted() (all []health.Condition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for from, last := range r.reports {
		if time.Since(last.at) > silentAfter {
			continue
		}
		for _, d := range last.unmounted {
			c := condition(&metapb.Disk{Host: from.host, Name: d.Mount, Uses: d.Uses}, catalog.DiskUnmounted, "cannot be mounted: "+d.Reason)
			if len(d.Uses) == 0 { // its host cannot read it, so it may have a server all the same
				c.What = "cannot be mounted: " + d.Reason
			}
			if server, found := chunkServerOn(d.Uses); found {
				c.Advice = fmt.Sprintf(`on that host, run "pstorage unlock". If the disk is lost, run "pstorage disk replace %[1]d DEVICE" `+
					`with a new disk. If it has moved, run "pstorage disk remove %[1]d"`, server)
			} else {
				c.Advice = `on that host, run "pstorage unlock". If the disk is lost or has moved, run "pstorage disk remove PATH"`
			}
			for _, u := range d.Uses {
				if kind := serverKinds[u.Kind]; kind != "" {
					c.Disables = append(c.Disables, health.Identity{Kind: kind, Object: fmt.Sprint(u.Server)})
				}
			}
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b health.Condition) int { return strings.Compare(a.Object, b.Object) })
	return all
}

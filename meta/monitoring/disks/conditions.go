package disks

import (
	"fmt"
	"slices"
	"strings"

	"pstorage/internal/catalog"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// Conditions is a health.Source. It adds the disks that S.M.A.R.T. warns of, the slow ones,
// those that cannot be mounted, and those that lack a required encryption.
func (r *Registry) Conditions(v *fsm.View, add func(health.Condition)) {
	all := append(r.conditions(v), r.unmounted()...)
	if v != nil && config.Parse(v.Config()).RequireEncryption {
		all = append(all, r.unencrypted()...)
	}
	for _, c := range all {
		add(c)
	}
}

func (r *Registry) conditions(v *fsm.View) (all []health.Condition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.list() {
		if state := d.Smart.GetState(); state >= metapb.Smart_WARN && !isAcknowledged(v, d) {
			c := condition(d, catalog.DiskSMART, "{has|have} S.M.A.R.T. warnings: "+strings.Join(d.Smart.Findings, ", "))
			c.Step, c.Advice = uint8(state), replacement(d)
			if state == metapb.Smart_WARN {
				c.Advice += `; to keep it in use, run "pstorage disk acknowledge"`
			}
			all = append(all, c)
		}
		if l := r.slow[place{d.Host, d.Name}]; d.Slow {
			c := condition(d, catalog.DiskSlow, fmt.Sprintf("{is|are} slow: a request takes %.0f ms, compared with %.1f ms on similar "+
				"disks", l.latency.Seconds()*1000, l.usual.Seconds()*1000))
			c.Since, c.Advice = l.first, "check the kernel log, the cable and other users of the disk; if you find no cause, "+replacement(d)
			all = append(all, c)
		}
	}
	return all
}

func condition(d *metapb.Disk, code catalog.Code, what string) health.Condition {
	return health.Condition{Code: code, Kind: health.Disk, Object: d.Host + ":" + d.Name, What: what + " (" + about(d) + ")"}
}

// maxUses is how many uses of a disk a condition names.
const maxUses = 6

// about returns how to recognize a disk, and whom it concerns.
func about(d *metapb.Disk) string {
	parts := labelOf(d)
	for _, u := range d.Uses[:min(len(d.Uses), maxUses)] {
		parts = append(parts, purpose(u))
	}
	switch more := len(d.Uses) - maxUses; {
	case more > 0:
		parts = append(parts, fmt.Sprintf("and %d more", more))
	case len(d.Uses) == 0:
		parts = append(parts, "not used by the cluster")
	}
	return strings.Join(parts, ", ")
}

func purpose(u *metapb.DiskUse) string {
	switch u.Kind {
	case "chunks":
		return fmt.Sprintf("chunk server %d", u.Server)
	case "journal":
		return fmt.Sprintf("write journal of %d", u.Server)
	case "metadata":
		return fmt.Sprintf("metadata server %d", u.Server)
	case "cache":
		return "read cache"
	}
	return u.Kind
}

// replacement says how to replace a disk without a loss of redundancy.
func replacement(d *metapb.Disk) string {
	used := map[string]bool{}
	for _, u := range d.Uses {
		used[u.Kind] = true
	}
	var steps []string
	if server, found := chunkServerOn(d.Uses); found {
		steps = append(steps, fmt.Sprintf(`migrate its data ("pstorage disk replace %[1]d DEVICE" or "pstorage disk remove %[1]d")`, server))
	} else if used["journal"] {
		steps = append(steps, `remove its write journals ("pstorage configure-cs -r DIR -d")`)
	}
	if used["metadata"] {
		steps = append(steps, `move the metadata server ("pstorage disk add DEVICE --metadata")`)
	}
	if used["cache"] {
		steps = append(steps, "move the read cache")
	}
	if len(steps) == 0 {
		return "replace the disk"
	}
	return strings.Join(steps, ", ") + ", and replace the disk"
}

// chunkServerOn returns the first chunk server that has its chunks on a disk.
func chunkServerOn(uses []*metapb.DiskUse) (server uint64, found bool) {
	for _, u := range uses {
		if u.Kind == "chunks" {
			return u.Server, true
		}
	}
	return 0, false
}

// NameOf returns how to recognize the disks that a chunk server uses for its "chunks" or its
// "journal", such as "sdb (MODEL, serial 123)". It is empty if none was reported.
func (r *Registry) NameOf(server uint32, use string) string {
	var names []string
	for _, d := range r.List() {
		if !slices.ContainsFunc(d.Uses, func(u *metapb.DiskUse) bool { return u.Kind == use && u.Server == uint64(server) }) {
			continue
		}
		name := d.Name
		if label := labelOf(d); len(label) > 0 {
			name += " (" + strings.Join(label, ", ") + ")"
		}
		names = append(names, name)
	}
	return strings.Join(names[:min(len(names), maxUses)], " or ") // a volume group or an array has several
}

// labelOf returns what is printed on a disk, as far as it is known.
func labelOf(d *metapb.Disk) (parts []string) {
	if d.Model != "" {
		parts = append(parts, d.Model)
	}
	if d.Serial != "" {
		parts = append(parts, "serial "+d.Serial)
	}
	return parts
}

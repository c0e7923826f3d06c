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

// unencrypted returns a condition for each host whose running daemons use plain directories.
func (r *Registry) unencrypted() (all []health.Condition) {
	for host, uses := range r.plainUses() {
		slices.Sort(uses)
		uses = slices.Compact(uses)
		if more := len(uses) - maxUses; more > 0 {
			uses = append(uses[:maxUses], fmt.Sprintf("and %d more", more))
		}
		all = append(all, health.Condition{Code: catalog.NotEncrypted, Kind: health.Host, Object: host,
			What: "{stores|store} data without encryption: " + strings.Join(uses, ", ")})
	}
	slices.SortFunc(all, func(a, b health.Condition) int { return strings.Compare(a.Object, b.Object) })
	return all
}

// plainUses describes the uses that are not known to be encrypted, by host.
func (r *Registry) plainUses() map[string][]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	found := map[string][]string{}
	for from, last := range r.reports {
		if time.Since(last.at) > silentAfter {
			continue
		}
		uses := slices.Clone(last.diskless)
		for _, d := range last.disks {
			uses = append(uses, d.Uses...)
		}
		for _, u := range slices.DeleteFunc(uses, isEncrypted) {
			found[from.host] = append(found[from.host], purpose(u))
		}
	}
	return found
}

func isEncrypted(u *metapb.DiskUse) bool { return u.Encryption != "" && u.Encryption != "none" }

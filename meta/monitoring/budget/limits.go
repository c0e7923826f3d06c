package budget

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/expiry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/health"
)

// countInterval is how often records are counted.
const countInterval = 30 * time.Second

// Limits watches the maximum counts. The zero value is ready for use.
type Limits struct {
	mu    sync.Mutex
	found []health.Condition
	until time.Time

	tenants tenants
}

// NoteGrowth has the limits of the tenant at a path checked for as long as it is near one.
func (l *Limits) NoteGrowth(tenant string) { l.tenants.note(tenant) }

// Conditions is a health.Source.
func (l *Limits) Conditions(v *fsm.View, add func(health.Condition)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); !now.Before(l.until) {
		l.found, l.until = append(count(v, now), l.tenants.count(v, now)...), now.Add(countInterval)
	}
	for _, c := range l.found {
		add(c)
	}
}

// count checks the snapshots only of volumes that are open or have a schedule, so that its cost
// does not grow with the stored files.
func count(v *fsm.View, now time.Time) (found []health.Condition) {
	near := func(kind, object, what, advice string) {
		found = append(found, health.Condition{Code: catalog.LimitNear, Kind: kind, Object: object, What: what, Advice: advice})
	}
	for _, b := range fsm.Budgets(v, now.Unix()) {
		if expiry.Near(uint64(b.Used), uint64(b.Limit)) {
			near(health.Limit, b.Name, fmt.Sprintf("%d of at most %d are in use", b.Used, b.Limit), b.Remedy)
		}
	}
	for _, set := range []fsm.Set{fsm.Held, fsm.Scheduled} {
		v.Each(set, func(id uint64, n *fsmpb.Node) bool {
			if n.Directory || n.Deleted != 0 || (set == fsm.Scheduled) != (n.Schedule != nil) {
				return true
			}
			if used := fsm.SnapshotCount(v, id, n); expiry.Near(uint64(used), fsm.MaxSnapshots) {
				near(health.Volume, strings.TrimPrefix(v.Path(id), "/"), fmt.Sprintf("{has|have} %d of at most %d snapshots", used, fsm.MaxSnapshots),
					"delete snapshots, because schedules, backups and mirrors cannot take theirs at the limit")
			}
			return true
		})
	}
	return found
}

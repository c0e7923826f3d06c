package budget

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/expiry"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// fullCountInterval is how often all tenants are counted. That finds the growth that no request of
// a tenant has caused under this leader.
const fullCountInterval = time.Hour

// tenants has the tenants whose usage is counted. That visits all of their files, so usually only
// those are counted that have grown recently or were near a limit.
type tenants struct {
	nextFull time.Time // guarded by Limits.mu

	mu   sync.Mutex
	grew map[string]time.Time // by path
}

func (t *tenants) note(path string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.grew == nil {
		t.grew = map[string]time.Time{}
	}
	t.grew[path] = time.Now()
}

func (t *tenants) count(v *fsm.View, now time.Time) (found []health.Condition) {
	if !now.Before(t.nextFull) {
		t.nextFull = now.Add(fullCountInterval)
		for _, token := range v.APITokens() {
			if token.Directory != "" {
				t.note(token.Directory)
			}
		}
	}
	t.mu.Lock()
	all := maps.Clone(t.grew)
	t.mu.Unlock()
	for path, grew := range all {
		if near := nearLimits(v, path); len(near) > 0 {
			found = append(found, health.Condition{Code: catalog.LimitNear, Kind: health.Limit,
				Object: "tenant " + strings.TrimPrefix(path, "/"), What: "the tenant uses " + strings.Join(near, " and "),
				Advice: "check the usage, and raise the limit if necessary (pstorage quota)"})
		} else if now.Sub(grew) >= countInterval { // a later request may not have been applied yet
			t.forget(path, grew)
		}
	}
	return found
}

func (t *tenants) forget(path string, grew time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.grew[path].Equal(grew) {
		delete(t.grew, path)
	}
}

// nearLimits omits tasks, because they free their slots when they finish.
func nearLimits(v *fsm.View, path string) (near []string) {
	directory, err := v.Lookup(path)
	if err != nil || !v.IsTenant(path) {
		return nil
	}
	limits, _ := v.TenantLimits(directory)
	for r, used := range v.TenantUsage(directory).Used {
		if fsm.TenantResource(r) != fsm.TenantTasks && expiry.Near(used, limits[r]) {
			near = append(near, fmt.Sprintf("%.0f%% of its %s", 100*float64(used)/float64(limits[r]), fsm.TenantResourceNames[r]))
		}
	}
	return near
}

package leader

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// SetTenantLimits changes the limits for the tenants at or below a directory.
func (l *Leader) SetTenantLimits(ctx context.Context, in *metapb.SetTenantLimitsRequest) (*metapb.SetTenantLimitsReply, error) {
	c := &fsmpb.SetTenantLimits{Path: in.Path, Set: in.Set, Inherit: in.Inherit}
	_, err := l.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetTenantLimits{SetTenantLimits: c}})
	return &metapb.SetTenantLimitsReply{}, Status(err)
}

// ListTenantLimits describes the limits of a tenant, or of a directory that sets some. Only a
// tenant has a usage, since another directory can hold millions of files.
func (l *Leader) ListTenantLimits(_ context.Context, in *metapb.ListTenantLimitsRequest) (*metapb.ListTenantLimitsReply, error) {
	out := &metapb.ListTenantLimitsReply{}
	err := l.View(func(v *fsm.View) error {
		f, err := v.Lookup(in.Path)
		if err != nil {
			return err
		}
		tenant := v.IsTenant(f.Path)
		if !tenant && len(f.Node.TenantLimits) == 0 {
			return nil
		}
		limits, sources := v.TenantLimits(f)
		for r, name := range fsm.TenantResourceNames {
			out.Limits = append(out.Limits, &metapb.TenantLimit{Resource: name, Limit: limits[r], Source: sources[r]})
		}
		if tenant {
			for r, used := range v.TenantUsage(f).Used {
				out.Limits[r].Used = &used
			}
		}
		return nil
	})
	return out, Status(err)
}

// tenantRefusals has the last request that a limit has refused, by the path of the tenant.
type tenantRefusals struct {
	mu   sync.Mutex
	last map[string]tenantRefusal
}

type tenantRefusal struct {
	at     time.Time
	reason string
}

func (r *tenantRefusals) note(tenant, message string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last == nil {
		r.last = map[string]tenantRefusal{}
	}
	reason, _, _ := strings.Cut(message, ":") // the figures change with each request
	r.last[tenant] = tenantRefusal{time.Now(), reason}
}

// report adds a condition for each tenant that has exceeded a limit within refusalAge.
func (r *tenantRefusals) report(add func(health.Condition)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.last, func(_ string, old tenantRefusal) bool { return time.Since(old.at) > refusalAge })
	for tenant, last := range r.last {
		add(health.Condition{Code: catalog.TenantLimitReached, Kind: health.Folder, Object: strings.TrimPrefix(tenant, "/"),
			What: "a request was recently refused (" + last.reason + ")"})
	}
}

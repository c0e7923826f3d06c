package api

import (
	"context"
	"maps"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// TenantLimit bounds a resource for the tokens that are confined to a directory.
type TenantLimit struct {
	Resource string  `json:"resource" doc:"snapshot_space (in bytes), snapshots, volumes, exports or tasks."`
	Limit    *uint64 `json:"limit,omitempty" doc:"Absent if there is none."`
	Used     *uint64 `json:"used,omitempty" doc:"Absent if no token is confined to the directory."`
}

func newTenantLimit(l views.TenantLimit) TenantLimit { return TenantLimit{l.Resource, l.Limit, l.Used} }

// TenantLimits are the limits of a directory.
type TenantLimits struct {
	Limits []TenantLimit `json:"limits" doc:"Empty if the directory has neither a confined token nor limits of its own."`
}

// SetTenantLimitsRequest names the limits to change by their resources.
type SetTenantLimitsRequest struct {
	Set       map[string]uint64 `json:"set,omitempty" doc:"The new limits."`
	Unlimited []string          `json:"unlimited,omitempty" doc:"The resources that have no limit."`
	Inherit   []string          `json:"inherit,omitempty" doc:"The resources that get the limit of the parent directory, or the default."`
}

func (c *caller) setTenantLimits(ctx context.Context, in *struct {
	DirectoryPath
	Body SetTenantLimitsRequest
}) (*reply[TenantLimits], error) {
	d, err := c.directory(ctx, in.Directory)
	if err != nil {
		return nil, err
	}
	change := admin.TenantLimitChange{Set: map[string]uint64{}, Inherit: in.Body.Inherit}
	maps.Copy(change.Set, in.Body.Set)
	for _, resource := range in.Body.Unlimited {
		if _, twice := change.Set[resource]; twice {
			return nil, problem(admin.Invalid, "tenant limit %.100s is specified twice", resource)
		}
		change.Set[resource] = admin.NoTenantLimit
	}
	limits, err := c.admin.SetTenantLimits(ctx, d.Name, change)
	return &reply[TenantLimits]{TenantLimits{append([]TenantLimit{}, views.Map(limits, newTenantLimit)...)}}, err
}

func tenantProblem(t *admin.TenantError) *Problem {
	code := forbidden
	switch t.Reason {
	case metapb.TenantRefusal_LIMIT:
		code = quotaExceeded
	case metapb.TenantRefusal_BUSY:
		code = rateLimited
	}
	return problem(code, "%s", size.InText(t.Message))
}

package admin

import (
	"context"
	"strconv"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// TenantError is the cause of an error with the code Refused if a call for a confined token (see
// WithToken) would exceed a tenant limit, or undo a restriction of the administrator.
type TenantError = fsm.TenantError

// NoTenantLimit is the value that removes a tenant limit.
const NoTenantLimit = metapb.NoLimit

// TenantLimitChange names limits as views.TenantLimit does. The others stay as they are.
type TenantLimitChange struct {
	Set     map[string]uint64
	Inherit []string // from the directories above, or else from the defaults
}

// Add adds the change of a limit as users write it: an amount, none or inherit.
func (c *TenantLimitChange) Add(resource, text string) (err error) {
	if text == "inherit" {
		c.Inherit = append(c.Inherit, resource)
		return nil
	}
	var limit uint64
	switch {
	case text == "none":
		limit = NoTenantLimit
	case resource == views.SnapshotSpace:
		limit, err = size.Parse(text)
	default:
		limit, err = strconv.ParseUint(text, 10, 64)
	}
	if err != nil {
		return Errorf(Invalid, "invalid limit %q for %s: specify an amount, none or inherit", text, resource)
	}
	if c.Set == nil {
		c.Set = map[string]uint64{}
	}
	c.Set[resource] = limit
	return nil
}

// SetTenantLimits changes the limits for the API tokens that are confined to a directory, or to one
// below it. It returns the result of TenantLimits.
func (c *Client) SetTenantLimits(ctx context.Context, directory string, change TenantLimitChange) ([]views.TenantLimit, error) {
	path := NamespacePath(directory)
	_, err := callAutomation(ctx, c, metapb.AutomationClient.SetTenantLimits,
		&metapb.SetTenantLimitsRequest{Path: path, Set: change.Set, Inherit: change.Inherit})
	if err != nil {
		return nil, c.Explain(path, err)
	}
	return c.TenantLimits(ctx, directory)
}

// TenantLimits returns the limits of a directory with their usage. The result is empty if the
// directory has neither a confined token nor limits of its own.
func (c *Client) TenantLimits(ctx context.Context, directory string) (limits []views.TenantLimit, _ error) {
	path := NamespacePath(directory)
	err := c.do(ctx, path, func(ctx context.Context, conn *Conn) error {
		reply, err := conn.Automation.ListTenantLimits(ctx, &metapb.ListTenantLimitsRequest{Path: path})
		limits = views.Map(reply.GetLimits(), views.NewTenantLimit)
		return err
	})
	return limits, err
}

// ownTenantLimits returns the limits that a directory sets itself, as in TenantLimitChange.Set.
func ownTenantLimits(ctx context.Context, c *Client, directory string) (map[string]uint64, error) {
	limits, err := c.TenantLimits(ctx, directory)
	if err != nil {
		return nil, err
	}
	own := map[string]uint64{}
	for _, l := range limits {
		if l.Source != "" && NamespacePath(l.Source) == NamespacePath(directory) {
			if own[l.Resource] = NoTenantLimit; l.Limit != nil {
				own[l.Resource] = *l.Limit
			}
		}
	}
	return own, nil
}

// warnOfNoQuota warns if nothing limits the space that a new confined token can use.
func (c *Client) warnOfNoQuota(ctx context.Context, o APITokenOptions) {
	if o.Directory == "" || o.Role == RoleViewer {
		return
	}
	if f, err := c.lookup(ctx, NamespacePath(o.Directory)); err == nil && len(f.GetQuotas()) == 0 {
		c.notify(Warning, "directory %s has no quota, so the token can fill the cluster; set one with pstorage quota", o.Directory)
	}
}

package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// # Tenants
//
// A tenant is a directory to which API tokens are confined. Its limits restrict only the calls of
// those tokens, so a tenant cannot make a backup or an administrator's snapshot fail.
//
// The state stores the limits, but not their usage. The leader computes that from the tenant's
// subtree, one call of a tenant at a time, so the cost never delays the log.

const (
	// tenantLevel: directories have tenant limits, and exports and events record that a tenant has
	// caused them. Tombstones keep I/O limits, and tokens share the records of finished tasks.
	tenantLevel = 13
	// snapshotSpaceFactor times the quota is the default limit of SnapshotSpace.
	snapshotSpaceFactor = 4
)

// TenantResource is something of which a tenant may use a limited amount.
type TenantResource int

// The resources of tenants.
const (
	SnapshotSpace   TenantResource = iota // bytes
	TenantSnapshots                       // including hidden ones, and those that schedules will take
	TenantVolumes                         // all entries of the subtree, including directories
	TenantExports
	TenantTasks // unfinished ones
	tenantResources
)

// TenantResourceNames has the name of each TenantResource. Part of the format.
var TenantResourceNames = [tenantResources]string{"snapshot_space", "snapshots", "volumes", "exports", "tasks"}

// Amounts has an amount of each TenantResource.
type Amounts [tenantResources]uint64

var defaultTenantLimits = Amounts{SnapshotSpace: metapb.NoLimit, TenantSnapshots: 4000, TenantVolumes: 1000,
	TenantExports: maxExports / 16, TenantTasks: MaxUnfinishedTasks / 16}

// TenantError refuses a call of a confined token. Its message names nothing outside the tenant.
type TenantError struct {
	Reason  metapb.TenantRefusal_Reason
	Message string
}

func (e *TenantError) Error() string { return e.Message }

// ForbidTenant returns the error for a change that would undo what an administrator has set.
func ForbidTenant(format string, args ...any) error {
	return &TenantError{metapb.TenantRefusal_FORBIDDEN, fmt.Sprintf(format, args...)}
}

// IsTenant reports whether an API token is confined to the directory at a path.
func (v *View) IsTenant(path string) bool {
	return path != "" && slices.ContainsFunc(v.APITokens(), func(t *fsmpb.ApiToken) bool { return t.Directory == path })
}

// TenantLimits returns the limits of a directory. Each is that of the nearest directory that sets
// it, which sources names, or else the default.
func (v *View) TenantLimits(directory *File) (limits Amounts, sources [tenantResources]string) {
	limits = defaultTenantLimits
	for _, q := range directory.Quotas {
		if q.Limit < limits[SnapshotSpace]/snapshotSpaceFactor {
			limits[SnapshotSpace] = q.Limit * snapshotSpaceFactor
		}
	}
	for id := directory.ID; id != 0; id = v.node(id).GetParent() {
		own := v.node(id).GetTenantLimits()
		for r, name := range TenantResourceNames {
			if limit, set := own[name]; set && sources[r] == "" {
				limits[r], sources[r] = limit, v.pathOf(id)
			}
		}
	}
	return limits, sources
}

func (tx *txn) setTenantLimits(c *fsmpb.SetTenantLimits) error {
	id, n, err := tx.find(c.Path)
	if err != nil {
		return err
	}
	if !n.Directory {
		return fmt.Errorf("%s is not a directory: %w", c.Path, ErrInvalid)
	}
	named := slices.Concat(slices.Sorted(maps.Keys(c.Set)), c.Inherit)
	for i, name := range named {
		switch {
		case !slices.Contains(TenantResourceNames[:], name):
			return fmt.Errorf("tenant limit %q: must be one of %s: %w", shorten(name), strings.Join(TenantResourceNames[:], ", "), ErrInvalid)
		case slices.Contains(named[:i], name):
			return fmt.Errorf("tenant limit %s is specified twice: %w", name, ErrInvalid)
		}
	}
	limits := map[string]uint64{}
	maps.Copy(limits, n.TenantLimits)
	maps.Copy(limits, c.Set)
	for _, name := range c.Inherit {
		delete(limits, name)
	}
	n.TenantLimits = limits
	tx.putNode(id, n)
	return nil
}

package volume

import (
	"cmp"
	"io"
	"strconv"

	"github.com/spf13/pflag"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

var tenantFlags = []struct{ flag, resource, usage string }{
	{"snapshot-space", views.SnapshotSpace, "limit a tenant's snapshots to this `SIZE` (default 4 times the quota)"},
	{"snapshots", "snapshots", "limit a tenant to `N` snapshots (default 4000)"},
	{"volumes", "volumes", "limit a tenant to `N` volumes and directories (default 1000)"},
	{"exports", "exports", "limit a tenant to `N` NBD exports (default 256)"},
	{"tasks", "tasks", "limit a tenant to `N` unfinished tasks (default 16)"},
}

func addTenantFlags(flags *pflag.FlagSet) {
	for _, f := range tenantFlags {
		flags.String(f.flag, "", f.usage)
	}
}

// parseTenantFlags returns nil if no flag is set.
func parseTenantFlags(flags *pflag.FlagSet) (*admin.TenantLimitChange, error) {
	var change admin.TenantLimitChange
	for _, f := range tenantFlags {
		if !flags.Changed(f.flag) {
			continue
		}
		if err := change.Add(f.resource, flags.Lookup(f.flag).Value.String()); err != nil {
			return nil, cmdutil.Usagef("%w", err)
		}
	}
	if len(change.Set)+len(change.Inherit) == 0 {
		return nil, nil
	}
	return &change, nil
}

func tenantTable(w io.Writer, limits []views.TenantLimit) error {
	return print.List(w, []string{"TENANT RESOURCE", ">LIMIT", ">USED", "SET ON"}, limits, func(l views.TenantLimit) []string {
		format := func(amount *uint64, absent string) string {
			switch {
			case amount == nil:
				return absent
			case l.Resource == views.SnapshotSpace:
				return size.Format(*amount)
			}
			return strconv.FormatUint(*amount, 10)
		}
		return []string{l.Resource, format(l.Limit, "none"), format(l.Used, "-"), cmp.Or(l.Source, "default")}
	})
}

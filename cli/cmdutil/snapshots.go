package cmdutil

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
)

// RollbackHelp is the help text of the commands that roll a volume or LUN back.
const RollbackHelp = `All changes since the latest snapshot are lost unless the trash is on and has space for them, so
create a snapshot first if you might need them.
Existing snapshots, including later ones, are kept and remain available for rollback. A rollback is
instantaneous and copies no data. The volume must not be in use.`

// SnapshotFlags adds the flags of the commands that take snapshots.
func SnapshotFlags(cmd *cobra.Command, o *admin.SnapshotOptions) {
	f := cmd.Flags()
	f.StringVar(&o.Name, "name", "", "snapshot `NAME`, which must be unique within the volume")
	f.StringVar(&o.Description, "description", "", "descriptive `TEXT` to store with the snapshot")
	f.BoolVar(&o.Protected, "protected", false, "protect the snapshot and its volume from deletion")
	f.StringVarP(&o.UUID, "uuid", "u", "", "snapshot `UUID` (default: randomly generated)")
	LabelFlag(cmd, &o.Labels)
}

// ConfirmRollback asks the plan's question. With yes, it only prints the plan's warning.
func (env *Env) ConfirmRollback(plan *admin.RollbackPlan, yes bool) error {
	if !yes {
		return env.Confirm(plan.Question(), "--yes")
	}
	if plan.Warning() != "" {
		fmt.Fprintln(env.Err, "warning:", plan.Warning())
	}
	return nil
}

// ParseSchedule parses hourly=N daily=N weekly=N, or none. Without words it returns nil.
func ParseSchedule(words []string) (*views.Schedule, error) {
	if len(words) == 0 {
		return nil, nil
	}
	s := &views.Schedule{}
	if len(words) == 1 && words[0] == "none" {
		return s, nil
	}
	periods := map[string]*uint32{"hourly": &s.Hourly, "daily": &s.Daily, "weekly": &s.Weekly}
	for _, word := range words {
		name, text, _ := strings.Cut(word, "=")
		n, err := strconv.ParseUint(text, 10, 16)
		if periods[name] == nil || err != nil {
			return nil, Usagef("invalid schedule %q: expected hourly=N, daily=N, weekly=N or none", word)
		}
		*periods[name] = uint32(n)
	}
	return s, nil
}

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
const RollbackHelp = `What was written since the newest snapshot is lost (take one before, if it is needed); all snapshots stay, and one can switch to any
of them at any time. It takes no time, and copies nothing: what is not written again is read from the snapshot. Nobody may be using it.`

// SnapshotFlags adds the flags of the commands that take snapshots.
func SnapshotFlags(cmd *cobra.Command, o *admin.SnapshotOptions) {
	f := cmd.Flags()
	f.StringVar(&o.Name, "name", "", "`NAME` of the snapshot, one of its own among those of the volume")
	f.StringVar(&o.Description, "description", "", "`TEXT` that info shows")
	f.BoolVar(&o.Protected, "protected", false, "it cannot be deleted, nor can the volume, before it is unprotected")
	f.StringVarP(&o.UUID, "uuid", "u", "", "`UUID` of the snapshot (default: a random one)")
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
			return nil, Usagef("%q: a schedule is hourly=N, daily=N, weekly=N, or none", word)
		}
		*periods[name] = uint32(n)
	}
	return s, nil
}

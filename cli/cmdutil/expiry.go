package cmdutil

import (
	"fmt"

	"github.com/spf13/cobra"

	"pstorage/admin"
)

// ExpiryFlag adds --yes to a command that can let backups or snapshots expire.
func ExpiryFlag(cmd *cobra.Command, yes *bool) {
	cmd.Flags().BoolVarP(yes, "yes", "y", false, "skip confirmation if backups or snapshots expire")
}

// ConfirmExpiry asks before backups or snapshots expire. With yes, it only reports them.
func (env *Env) ConfirmExpiry(plan *admin.ExpiryPlan, yes bool) error {
	switch {
	case plan.Loss() == "":
	case yes:
		fmt.Fprintln(env.Err, plan.Loss())
	default:
		return env.Confirm(plan.Question(), "--yes")
	}
	return nil
}

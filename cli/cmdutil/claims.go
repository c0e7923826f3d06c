package cmdutil

import (
	"github.com/spf13/cobra"

	"pstorage/admin"
)

// WithClaimsFlag adds --clear-claims to a command that replaces, renames or deletes data.
func WithClaimsFlag(cmd *cobra.Command) *cobra.Command {
	clearing := cmd.Flags().Bool("clear-claims", false, "confirm that the clients with claims to the old data have stopped")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cmd.SetContext(admin.ClearingClaims(cmd.Context(), *clearing))
		return run(cmd, args)
	}
	return cmd
}

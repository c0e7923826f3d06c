// Package snapshot has the commands snapshot, clone and flatten.
package snapshot

import (
	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

// Command returns the command snapshot with its subcommands.
func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "snapshot", Short: "Take, show and delete snapshots of volumes",
		Long: `Take snapshots of volumes, in use or not. A snapshot is what the volume held at one moment, after every write that had been acknowledged then. It
takes no space until the volume is written to again. Writes wait for a moment, however much there is to flush. Snapshots are named VOLUME@NAME, VOLUME@UUID or by
their UUID alone.`,
		Example: `  pstorage -c pcs1 snapshot create demo --name before-upgrade
  pstorage -c pcs1 snapshot list demo
  pstorage -c pcs1 snapshot info demo@before-upgrade
  pstorage -c pcs1 snapshot delete demo@before-upgrade`,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(createCommand(env), listCommand(env), infoCommand(env), switchCommand(env),
		deleteCommand(env), scheduleCommand(env), usageCommand(env),
		protectCommand(env, "protect", "Keep a snapshot from being deleted", true),
		protectCommand(env, "unprotect", "Let a snapshot be deleted again", false))
	return cmd
}

// Package backup has the commands that back up volumes to a repository and restore them.
package backup

import (
	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

// Command returns the command backup with its subcommands.
func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "backup", Short: "Back up volumes to S3 or a directory, and restore them",
		Long: `Back up volumes to a repository in an S3 bucket or a directory. Backups are incremental,
deduplicated, compressed and encrypted. Each one can be restored or deleted independently of the
others, and a restore needs only the repository and its password.

Refer to a backup as VOLUME@ID, with at least four digits of the ID, or as VOLUME@latest. Times are
in UTC. S3 credentials are read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from
~/.aws/credentials.`,
		Example: `  pstorage backup init --repo s3://backups/pcs1 --password-file key
  pstorage -c pcs1 backup create db --repo s3://backups/pcs1 --password-file key
  pstorage -c pcs2 backup restore db --repo s3://backups/pcs1 --password-file key`,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(initCommand(env), createCommand(env), listCommand(env), restoreCommand(env), serveCommand(env),
		checkCommand(env), deleteCommand(env), pruneCommand(env), renewLocksCommand(env), repoCommand(env), scheduleCommand(env), jobsCommand(env))
	return cmd
}

package volume

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

// RenameCommand returns the command rename.
func RenameCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "rename NAME NEW", Short: "Give a volume another name, or move it to another folder",
		Long: `Give a volume that nobody uses another name. Its snapshots, clones and NBD exports follow; clients that know it by its name have to be told.
In another folder it inherits that folder's attributes.`,
		Example: "  pstorage -c pcs1 rename demo db\n  pstorage -c pcs1 rename db archive/db",
		Args:    cmdutil.Exactly("NAME", "NEW"), ValidArgsFunction: cmdutil.First(env.CompleteNames(true, false)),
		RunE: func(cmd *cobra.Command, args []string) error { return runRename(cmd.Context(), env, args[0], args[1]) },
	}
}

func runRename(ctx context.Context, env *cmdutil.Env, from, to string) error {
	err := env.Admin().RenameVolume(ctx, from, to)
	return env.Done(err, "%s is called %s now", strings.Trim(from, "/"), strings.Trim(to, "/"))
}

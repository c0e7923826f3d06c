package volume

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// ListCommand returns the command ls.
func ListCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.ListOptions
	cmd := &cobra.Command{
		Use: "ls [FOLDER]", Short: "List volumes",
		Example: "  pstorage -c pcs1 ls\n  pstorage -c pcs1 ls -R --json",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: cmdutil.First(env.CompleteNames(false, true)),
		RunE: func(cmd *cobra.Command, args []string) error {
			return runList(cmd.Context(), env, strings.Join(args, ""), o)
		},
	}
	cmd.Flags().BoolVarP(&o.Recursive, "recursive", "R", false, "what is in folders too")
	return cmd
}

func runList(ctx context.Context, env *cmdutil.Env, directory string, o admin.ListOptions) error {
	volumes, err := env.Admin().ListVolumes(ctx, directory, o)
	return cmdutil.Show(env, volumes, err, print.VolumeTable)
}

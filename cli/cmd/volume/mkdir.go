package volume

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin/attr"
	"pstorage/cli/cmdutil"
)

// MkdirCommand returns the command mkdir.
func MkdirCommand(env *cmdutil.Env) *cobra.Command {
	var attributes attr.Values
	cmd := &cobra.Command{
		Use: "mkdir NAME", Short: "Make a folder for volumes",
		Long:    "Make a folder. What is given holds for all that will be in it, unless a volume has its own.",
		Example: "  pstorage -c pcs1 mkdir logs --replicas 2:1\n  pstorage -c pcs1 create logs/web -s 1T",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: cmdutil.First(env.CompleteNames(false, true)),
		RunE: func(cmd *cobra.Command, args []string) error {
			return runMkdir(cmd.Context(), env, args[0], attributes)
		},
	}
	cmdutil.AttributeFlags(cmd, &attributes)
	return cmd
}

func runMkdir(ctx context.Context, env *cmdutil.Env, name string, attributes attr.Values) error {
	v, err := env.Admin().CreateDirectory(ctx, name, attributes)
	return env.Result(v, err, "created %s/", v.Name)
}

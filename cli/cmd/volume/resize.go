package volume

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
)

// ResizeCommand returns the command resize.
func ResizeCommand(env *cmdutil.Env) *cobra.Command {
	var sizeText string
	cmd := &cobra.Command{
		Use: "resize NAME -s SIZE", Short: "Enlarge a volume",
		Long:    "Enlarge a volume, in use or not. Front ends that have it open learn of it within seconds, and at once when an NBD client connects.",
		Example: "  pstorage -c pcs1 resize demo -s 20G",
		Args:    nameAndSize, ValidArgsFunction: cmdutil.First(env.CompleteNames(true, false)),
		RunE: func(cmd *cobra.Command, args []string) error { return runResize(cmd.Context(), env, args[0], sizeText) },
	}
	cmd.Flags().StringVarP(&sizeText, "size", "s", "", "new `SIZE`: 512M, 10G, 1T")
	return cmd
}

func runResize(ctx context.Context, env *cmdutil.Env, name, sizeText string) error {
	bytes, err := cmdutil.ParseVolumeSize(sizeText)
	if err != nil {
		return err
	}
	v, err := env.Admin().ResizeVolume(ctx, name, bytes)
	return env.Result(v, err, "%s is %s now", v.Name, size.Format(v.Size))
}

// Package volume has the commands for volumes and directories: create, mkdir, ls, rm, resize,
// rename, set-attr, get-attr and quota.
package volume

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
)

type createOptions struct {
	size       string
	attributes attr.Values
}

// CreateCommand returns the command create.
func CreateCommand(env *cmdutil.Env) *cobra.Command {
	var o createOptions
	cmd := &cobra.Command{
		Use: "create NAME -s SIZE", Short: "Create a thin volume",
		Long: "Create a volume. It takes no space until it is written to. What is not given is inherited from its folder.",
		Example: `  pstorage -c pcs1 create demo -s 10G
  pstorage -c pcs1 create logs/web -s 1T --replicas 2:1 --chunk-size 16M    # after: mkdir logs`,
		Args: nameAndSize, ValidArgsFunction: cmdutil.First(env.CompleteNames(false, true)),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd.Context(), env, args[0]) },
	}
	cmd.Flags().StringVarP(&o.size, "size", "s", "", "`SIZE` of the volume: 512M, 10G, 1T")
	cmdutil.AttributeFlags(cmd, &o.attributes)
	return cmd
}

func (o *createOptions) run(ctx context.Context, env *cmdutil.Env, name string) error {
	bytes, err := cmdutil.ParseVolumeSize(o.size)
	if err != nil {
		return err
	}
	v, err := env.Admin().CreateVolume(ctx, name, admin.VolumeOptions{Size: bytes, Attributes: o.attributes})
	return env.Result(v, err, "created %s, %s", v.Name, size.Format(v.Size))
}

// nameAndSize requires the name of one volume. Its error mentions the flag for the size, which is
// easily forgotten.
func nameAndSize(cmd *cobra.Command, args []string) error {
	if len(args) == 2 {
		if _, err := size.Parse(args[1]); err == nil {
			return cmdutil.Usagef("unexpected argument %q: the size is given with -s %s", args[1], args[1])
		}
	}
	return cmdutil.Exactly("NAME")(cmd, args)
}

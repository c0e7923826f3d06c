package snapshot

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

// FlattenCommand returns the command flatten.
func FlattenCommand(env *cmdutil.Env) *cobra.Command {
	var cancel bool
	cmd := &cobra.Command{
		Use: "flatten VOLUME", Short: "Make a clone independent of its snapshot",
		Long: `Copy into a clone what it still reads from the snapshot that it was made of, and wait until it needs that no more. Whoever has the volume open copies, in the background,
under the limits of recovery, and goes on if this command is ended; a volume that nobody has open is opened by this command. Snapshots of the clone itself have to be
deleted before, and none is taken meanwhile.`,
		Example: "  pstorage -c pcs1 flatten vm1\n  pstorage -c pcs1 flatten vm1 --cancel",
		Args:    cmdutil.Exactly("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error { return runFlatten(cmd.Context(), env, args[0], cancel) },
	}
	cmd.Flags().BoolVar(&cancel, "cancel", false, "leave it a clone")
	return cmd
}

func runFlatten(ctx context.Context, env *cmdutil.Env, volume string, cancel bool) (err error) {
	var v views.Volume
	if cancel {
		v, err = env.Admin().CancelFlatten(ctx, volume)
	} else {
		v, err = env.Admin().Flatten(ctx, volume, admin.FlattenOptions{Progress: func(p admin.FlattenProgress) {
			if !env.JSON {
				fmt.Fprintf(env.Err, "%s: %d chunks, at most %d more\n", p.Volume, p.Chunks, p.Remaining)
			}
		}})
	}
	switch {
	case err != nil:
	case v.Parent != "":
		env.Say("%s is a clone of %s", v.Name, v.Parent)
	default:
		env.Say("%s needs no other volume", v.Name)
	}
	return err
}

package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

// CloneCommand returns the command clone.
func CloneCommand(env *cmdutil.Env) *cobra.Command {
	var attributes attr.Values
	cmd := &cobra.Command{
		Use: "clone VOLUME@NAME NEW...", Short: "Make volumes that begin as a snapshot",
		Long: `Make a volume, or several at once, that holds what a snapshot shows, and is written to like any other. It is there at once, and takes no space until it is written to: what it
has not written itself it reads from the snapshot, which cannot be deleted meanwhile. What is not given is inherited from its folder; its chunks are
as large as the snapshot's.`,
		Example: `  pstorage -c pcs1 snapshot create golden --name v1
  pstorage -c pcs1 clone golden@v1 vm1
  pstorage -c pcs1 clone golden@v1 test/vm2 --replicas 2:1    # after: mkdir test
  pstorage -c pcs1 clone golden@v1 class/pc{01..30}`,
		Args: cmdutil.AtLeast("VOLUME@NAME", "NEW"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runClone(cmd.Context(), env, args[0], args[1:], attributes)
		},
	}
	cmdutil.ChangeableAttributeFlags(cmd, &attributes)
	return cmd
}

func runClone(ctx context.Context, env *cmdutil.Env, snapshot string, names []string, attributes attr.Values) error {
	clones, err := env.Admin().Clone(ctx, snapshot, names, attributes)
	if len(clones) == 0 {
		return err
	}
	view := any(clones) // in JSON a list if several were requested
	if len(names) == 1 {
		view = clones[0]
	}
	return errors.Join(env.Show(view, func(w io.Writer) (err error) {
		for _, v := range clones {
			_, err = fmt.Fprintf(w, "created %s, a clone of %s\n", v.Name, v.Parent)
		}
		return err
	}), err)
}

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

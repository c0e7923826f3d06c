package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/internal/english"
)

type cloneOptions struct {
	size  string
	clone admin.CloneOptions
}

// CloneCommand returns the command clone.
func CloneCommand(env *cmdutil.Env) *cobra.Command {
	var o cloneOptions
	cmd := &cobra.Command{
		Use: "clone VOLUME[@SNAPSHOT] NEW...", Short: "Create writable clones of a volume or snapshot",
		Long: `Create one or more writable volumes from a snapshot or a volume. Cloning is immediate and copies no
data. A clone reads unmodified blocks from its source and uses space only for its own writes.

A volume can be cloned while it is in use. The clones then have every write that was acknowledged
before the command started. They share a hidden snapshot, which is deleted with the last of them.

While a clone depends on a snapshot, that snapshot and its volume can be deleted only with --defer.
Use "flatten" to remove the dependency. Clones of clones can be nested to any depth.

A clone has the chunk size of its source. Other attributes that you omit are inherited from the
clone's directory.

` + cmdutil.RepeatHelp,
		Example: `  pstorage -c pcs1 snapshot create golden --name v1
  pstorage -c pcs1 clone golden@v1 vm1
  pstorage -c pcs1 clone golden@v1 test/vm2 --replicas 2:1    # after: mkdir test
  pstorage -c pcs1 clone golden@v1 class/pc{01..30}
  pstorage -c pcs1 clone db db-test --size 200G --label env=test`,
		Args: cmdutil.AtLeast("VOLUME[@SNAPSHOT]", "NEW"), ValidArgsFunction: cmdutil.First(env.CompleteSources),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd.Context(), env, args[0], args[1:]) },
	}
	cmd.Flags().StringVarP(&o.size, "size", "s", "", "`SIZE` of the clones, at least that of the source")
	cmdutil.ChangeableAttributeFlags(cmd, &o.clone.Attributes)
	cmdutil.LabelFlag(cmd, &o.clone.Labels)
	cmdutil.UUIDFlag(cmd, &o.clone.UUID)
	cmdutil.RequireSpaceFlag(cmd, &o.clone.RequireSpace)
	return cmd
}

func (o *cloneOptions) run(ctx context.Context, env *cmdutil.Env, source string, names []string) (err error) {
	if o.size != "" {
		if o.clone.Size, err = cmdutil.ParseVolumeSize(o.size); err != nil {
			return err
		}
	}
	clones, err := env.Admin().CreateClones(ctx, source, names, o.clone)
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
	var cancel, background bool
	cmd := &cobra.Command{
		Use: "flatten VOLUME", Short: "Make a clone independent of its snapshot",
		Long: `Copy all data that a clone still reads from its snapshot into the clone, and wait until the clone is
independent.

If a front end has the volume open, it copies the data in the background at the recovery rate
limits, and continues if you interrupt this command. Otherwise, the command opens the volume and
copies the data itself.

With --background, the command starts a task and returns immediately. Use "task list" to follow its
progress.

You must delete the clone's own snapshots first. The command deletes those that backups keep, so the
next backup reads the whole volume. No snapshots of the clone can be created until flattening
completes.`,
		Example: "  pstorage -c pcs1 flatten vm1\n  pstorage -c pcs1 flatten vm1 --cancel",
		Args:    cmdutil.Exactly("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			if background {
				return startFlatten(cmd.Context(), env, args[0], cancel)
			}
			return cmdutil.DelaySignals(cmd, func(ctx context.Context) error { return runFlatten(ctx, env, args[0], cancel) })
		},
	}
	cmd.Flags().BoolVar(&cancel, "cancel", false, "stop flattening; the volume remains a clone")
	cmd.Flags().BoolVar(&background, "background", false, "start a task instead of waiting")
	return cmd
}

func startFlatten(ctx context.Context, env *cmdutil.Env, volume string, cancel bool) error {
	if cancel {
		return cmdutil.Usagef("--background cannot be combined with --cancel; use %q to cancel a task", "task cancel")
	}
	task, err := env.Admin().StartFlatten(ctx, volume)
	return env.Result(task, err, "started task %s", task.ID)
}

func runFlatten(ctx context.Context, env *cmdutil.Env, volume string, cancel bool) (err error) {
	var v views.Volume
	if cancel {
		v, err = env.Admin().CancelFlatten(ctx, volume)
	} else {
		v, err = env.Admin().Flatten(ctx, volume, admin.FlattenOptions{Progress: func(p admin.FlattenProgress) {
			if !env.JSON {
				fmt.Fprintf(env.Err, "%s: %s in the clone, at most %d left to copy\n", p.Volume, english.Count(p.Chunks, "chunk"), p.Remaining)
			}
		}})
	}
	switch {
	case err != nil:
	case v.Parent != "":
		env.Say("%s is a clone of %s", v.Name, v.Parent)
	default:
		env.Say("%s does not depend on a snapshot", v.Name)
	}
	return err
}

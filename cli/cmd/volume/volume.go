// Package volume has the commands for volumes and directories: create, mkdir, ls, rm, resize,
// rename, set-attr, get-attr and quota.
package volume

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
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

type removeOptions struct{ yes, force bool }

// RemoveCommand returns the command rm.
func RemoveCommand(env *cmdutil.Env) *cobra.Command {
	var o removeOptions
	cmd := &cobra.Command{
		Use: "rm NAME", Short: "Remove a volume and its data, or an empty folder",
		Long: "Remove a volume and all its data, or an empty folder. It asks first, and refuses while the volume is in use.",
		Example: `  pstorage -c pcs1 rm demo
  pstorage -c pcs1 rm demo --yes      # from a script
  pstorage -c pcs1 rm demo --force    # even if a client has it open: that client gets errors`,
		Args: cmdutil.Exactly("NAME"), ValidArgsFunction: cmdutil.First(env.CompleteNames(true, true)),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd.Context(), env, args[0]) },
	}
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask")
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "do not ask, and remove even a volume in use")
	return cmd
}

func (o *removeOptions) run(ctx context.Context, env *cmdutil.Env, name string) error {
	plan, err := env.Admin().PlanRemoveVolume(ctx, name)
	if err == nil && !o.yes && !o.force && plan.Question() != "" {
		err = env.Confirm(plan.Question(), "--yes (or --force)")
	}
	if err != nil {
		return err
	}
	plan.Force = o.force
	return env.Done(env.Admin().RemoveVolume(ctx, plan), "removed %s", plan.Volume.Name)
}

// Package volume has the commands for volumes and directories: create, mkdir, ls, rm, resize,
// rename, set-attr, get-attr, label and quota.
package volume

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

type createOptions struct {
	size   string
	volume admin.VolumeOptions
}

// CreateCommand returns the command create.
func CreateCommand(env *cmdutil.Env) *cobra.Command {
	var o createOptions
	cmd := &cobra.Command{
		Use: "create NAME -s SIZE", Short: "Create a thin volume",
		Long: "Create a thin-provisioned volume, which uses no space until it is written to. Attributes that you\n" +
			"omit are inherited from the volume's directory. The command warns you if there are too few chunk\n" +
			"servers to accept writes.\n\n" +
			"The name cannot contain @, and its directory must already exist (see \"mkdir\"). NBD serves a volume\n" +
			"under its full path, such as logs/web. iSCSI names cannot contain slashes, so only volumes in the\n" +
			"root directory are served over iSCSI by name.\n\n" + cmdutil.RepeatHelp,
		Example: `  pstorage -c pcs1 create demo -s 10G
  pstorage -c pcs1 create logs/web -s 1T --replicas 2:1 --chunk-size 16M    # after: mkdir logs`,
		Args: nameAndSize, ValidArgsFunction: cmdutil.First(env.CompleteNames(false, true)),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd.Context(), env, args[0]) },
	}
	cmd.Flags().StringVarP(&o.size, "size", "s", "", "`SIZE` of the volume, such as 512M, 10G or 1.5T")
	cmdutil.AttributeFlags(cmd, &o.volume.Attributes)
	cmdutil.LabelFlag(cmd, &o.volume.Labels)
	cmdutil.UUIDFlag(cmd, &o.volume.UUID)
	cmdutil.RequireSpaceFlag(cmd, &o.volume.RequireSpace)
	return cmd
}

func (o *createOptions) run(ctx context.Context, env *cmdutil.Env, name string) (err error) {
	if o.volume.Size, err = cmdutil.ParseVolumeSize(o.size); err != nil {
		return err
	}
	v, err := env.Admin().CreateVolume(ctx, name, o.volume)
	return env.Result(v, err, "created %s, %s", v.Name, size.Format(v.Size))
}

// nameAndSize requires the name of one volume. Its error mentions the flag for the size, which is
// easily forgotten.
func nameAndSize(cmd *cobra.Command, args []string) error {
	if len(args) == 2 {
		if _, err := size.Parse(args[1]); err == nil {
			return cmdutil.Usagef("unexpected argument %q; specify the size as -s %s", args[1], args[1])
		}
	}
	return cmdutil.Exactly("NAME")(cmd, args)
}

// MkdirCommand returns the command mkdir.
func MkdirCommand(env *cmdutil.Env) *cobra.Command {
	var attributes attr.Values
	cmd := &cobra.Command{
		Use: "mkdir NAME", Short: "Create a directory for volumes",
		Long:    "Create a directory. Volumes and subdirectories in it inherit its attributes unless they set their\nown.",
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
	var pending bool
	cmd := &cobra.Command{
		Use: "ls [DIRECTORY]", Aliases: []string{"list"}, Short: "List volumes and directories",
		Long: `List the volumes and subdirectories of a directory, or of the root directory.

SIZE is the provisioned size. ALLOCATED is the used space before replication, counted in whole
chunks: a chunk counts in full once any part of it has been written. It excludes data that a clone
or a rolled-back volume still reads from a snapshot. For exact figures, run "pstorage stat VOLUME".

REPLICAS is the configured number of replicas and the minimum that writes require. USED BY is the
host that has the volume open. CLONE OF appears if any volume is a clone, and REASON appears if any
volume has a health condition.

With --label, only volumes that have all of the specified labels are listed. To read a long list in
pages, use --limit, and pass the last name of each page to --after.

With --pending, the command lists data at or below DIRECTORY that cannot be freed yet, and why:
volumes and snapshots that were deleted with --defer, and levels that are being merged. A snapshot
shares its ALLOCATED space with its volume.`,
		Example: "  pstorage -c pcs1 ls\n  pstorage -c pcs1 ls -R --json\n  pstorage -c pcs1 ls -R --label env=test --limit 100",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: cmdutil.First(env.CompleteNames(false, true)),
		RunE: func(cmd *cobra.Command, args []string) error {
			if pending && slices.ContainsFunc([]string{"label", "limit", "after"}, cmd.Flags().Changed) {
				return cmdutil.Usagef("--pending cannot be combined with --label, --limit or --after")
			}
			if pending {
				list, err := env.Admin().ListPending(cmd.Context(), strings.Join(args, ""))
				return cmdutil.Show(env, list, err, print.PendingTable)
			}
			return runList(cmd.Context(), env, strings.Join(args, ""), o)
		},
	}
	cmd.Flags().BoolVarP(&o.Recursive, "recursive", "R", false, "list subdirectories recursively")
	cmdutil.FilterFlags(cmd, &o.Filter)
	cmd.Flags().BoolVar(&pending, "pending", false, "list deferred deletions and background merges")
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
		Use: "resize NAME -s SIZE", Short: "Increase the size of a volume",
		Long: "Increase the size of a volume, which can be in use. Volumes cannot shrink.\n\n" +
			"A front end that has the volume open detects the new size within seconds, or immediately when an NBD\n" +
			"client connects.",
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
	return env.Result(v, err, "resized %s to %s", v.Name, size.Format(v.Size))
}

// RenameCommand returns the command rename.
func RenameCommand(env *cmdutil.Env) *cobra.Command {
	return cmdutil.WithClaimsFlag(&cobra.Command{
		Use: "rename NAME NEW", Short: "Rename a volume or move it to another directory",
		Long: `Rename a volume or move it to another directory. The volume must not be in use.

Its snapshots, clones and NBD exports follow it, but you must reconfigure clients that refer to it
by name. A moved volume inherits the attributes of its new directory.`,
		Example: "  pstorage -c pcs1 rename demo db\n  pstorage -c pcs1 rename db archive/db",
		Args:    cmdutil.Exactly("NAME", "NEW"), ValidArgsFunction: cmdutil.First(env.CompleteNames(true, false)),
		RunE: func(cmd *cobra.Command, args []string) error { return runRename(cmd.Context(), env, args[0], args[1]) },
	})
}

func runRename(ctx context.Context, env *cmdutil.Env, from, to string) error {
	err := env.Admin().RenameVolume(ctx, from, to)
	if err == nil {
		env.Admin().WarnIfUnmirrored(ctx, from, to)
	}
	return env.Done(err, "renamed %s to %s", strings.Trim(from, "/"), strings.Trim(to, "/"))
}

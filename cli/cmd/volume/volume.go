package volume

import (
	"context"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
)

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

func CreateCommand(env *cmdutil.Env) *cobra.Command {
	var sizeText string
	var options cmdutil.VolumeOptions
	cmd := &cobra.Command{
		Use: "create NAME -s SIZE", Short: "Create a thin volume",
		Long: "Create a volume. It takes no space until it is written to. What is not given is inherited from its folder.",
		Example: `  pstorage -c pcs1 create demo -s 10G
  pstorage -c pcs1 create logs/web -s 1T --replicas 2:1 --chunk-size 16M    # after: mkdir logs`,
		Args: nameAndSize, ValidArgsFunction: cmdutil.First(env.CompleteNames(false, true)),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := cmdutil.NewPath(args[0])
			if err != nil {
				return err
			}
			request := &metapb.CreateRequest{Path: path}
			if request.Size, err = cmdutil.ParseVolumeSize(sizeText); err != nil {
				return err
			}
			if request.Attributes, err = options.Attributes(); err != nil {
				return err
			}
			return create(env, cmd, request)
		},
	}
	cmd.Flags().StringVarP(&sizeText, "size", "s", "", "`SIZE` of the volume: 512M, 10G, 1T")
	options.Flags(cmd)
	return cmd
}

func create(env *cmdutil.Env, cmd *cobra.Command, request *metapb.CreateRequest) error {
	return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		file, err := meta.Create(ctx, request)
		if err != nil {
			return ExplainCreate(env, request.Path, err)
		}
		WarnOfWaits(ctx, env, meta, file)
		return env.Show(views.NewVolume(file), func(w io.Writer) error {
			name := request.Path[1:] + "/"
			if !request.Directory {
				name = request.Path[1:] + ", " + size.Format(file.GetSize())
			}
			_, err := fmt.Fprintf(w, "created %s\n", name)
			return err
		})
	})
}

// ExplainCreate is explain for commands that make a volume or a folder. If something is not found,
// it is the parent folder.
func ExplainCreate(env *cmdutil.Env, name string, err error) error {
	if status.Code(err) == codes.NotFound {
		return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%s: there is no folder %s (mkdir makes one)", name[1:], path.Dir(name)[1:]))
	}
	return env.Explain(name[1:], err)
}

func MkdirCommand(env *cmdutil.Env) *cobra.Command {
	var options cmdutil.VolumeOptions
	cmd := &cobra.Command{
		Use: "mkdir NAME", Short: "Make a folder for volumes",
		Long:    "Make a folder. What is given holds for all that will be in it, unless a volume has its own.",
		Example: "  pstorage -c pcs1 mkdir logs --replicas 2:1\n  pstorage -c pcs1 create logs/web -s 1T",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: cmdutil.First(env.CompleteNames(false, true)),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := cmdutil.NewPath(args[0])
			if err != nil {
				return err
			}
			request := &metapb.CreateRequest{Path: path, Directory: true}
			if request.Attributes, err = options.Attributes(); err != nil {
				return err
			}
			return create(env, cmd, request)
		},
	}
	options.Flags(cmd)
	return cmd
}

func ListCommand(env *cmdutil.Env) *cobra.Command {
	var recursive bool
	cmd := &cobra.Command{
		Use: "ls [FOLDER]", Short: "List volumes",
		Example: "  pstorage -c pcs1 ls\n  pstorage -c pcs1 ls -R --json",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: cmdutil.First(env.CompleteNames(false, true)),
		RunE: func(cmd *cobra.Command, args []string) error {
			path := "/" + strings.Trim(strings.Join(args, ""), "/")
			return env.WithMeta(cmd, func(_ context.Context, meta metapb.MetaClient) error {
				volumes := views.NewVolumes(nil)
				err := env.EachPage(cmd.Context(), meta, path, recursive, func(page []*metapb.FileInfo) error {
					volumes = append(volumes, views.NewVolumes(page)...)
					return nil
				})
				if err != nil {
					return err
				}
				return env.Show(volumes, func(w io.Writer) error { return print.VolumeTable(w, volumes) })
			})
		},
	}
	cmd.Flags().BoolVarP(&recursive, "recursive", "R", false, "what is in folders too")
	return cmd
}

func RemoveCommand(env *cmdutil.Env) *cobra.Command {
	var yes, force bool
	cmd := &cobra.Command{
		Use: "rm NAME", Short: "Remove a volume and its data, or an empty folder",
		Long: "Remove a volume and all its data, or an empty folder. It asks first, and refuses while the volume is in use.",
		Example: `  pstorage -c pcs1 rm demo
  pstorage -c pcs1 rm demo --yes      # from a script
  pstorage -c pcs1 rm demo --force    # even if a client has it open: that client gets errors`,
		Args: cmdutil.Exactly("NAME"), ValidArgsFunction: cmdutil.First(env.CompleteNames(true, true)),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := cmdutil.VolumePath(args[0])
			if err != nil {
				return err
			}
			return remove(env, cmd, path, yes || force, force)
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	cmd.Flags().BoolVarP(&force, "force", "f", false, "do not ask, and remove even a volume in use")
	return cmd
}

func remove(env *cmdutil.Env, cmd *cobra.Command, path string, confirmed, force bool) error {
	name := path[1:]
	request := &metapb.RemoveRequest{Path: path, Force: force}
	if !confirmed {
		file, err := confirmRemove(env, cmd, path)
		if err != nil {
			return err
		}
		request.Identity = file.GetIdentity() // removes only the volume that was confirmed
	}
	return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		_, err := meta.Remove(ctx, request)
		if !confirmed && status.Code(err) == codes.NotFound {
			return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%s: somebody else has removed it meanwhile", name))
		}
		if err != nil {
			return env.Explain(name, err)
		}
		env.Say("removed %s", name)
		return nil
	})
}

// confirmRemove shows the volume and asks for confirmation. It closes the connection before it
// asks, as the answer may take long.
func confirmRemove(env *cmdutil.Env, cmd *cobra.Command, path string) (file *metapb.FileInfo, err error) {
	err = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) (err error) {
		file, err = meta.Lookup(ctx, &metapb.LookupRequest{Path: path})
		return env.Explain(path[1:], err)
	})
	if err != nil || file.GetDirectory() { // a folder is only removed if it is empty
		return file, err
	}
	and := ""
	if n := views.NewVolume(file).Snapshots; n > 0 {
		and = fmt.Sprintf(", with %d snapshots", n)
	}
	return file, env.Confirm(fmt.Sprintf("Remove volume %s (%s, %d chunks written%s) and all its data?", path[1:], size.Format(file.GetSize()), file.GetChunks(), and), "--yes (or --force)")
}

func ResizeCommand(env *cmdutil.Env) *cobra.Command {
	var sizeText string
	cmd := &cobra.Command{
		Use: "resize NAME -s SIZE", Short: "Enlarge a volume",
		Long:    "Enlarge a volume, in use or not. Front ends that have it open learn of it within seconds, and at once when an NBD client connects.",
		Example: "  pstorage -c pcs1 resize demo -s 20G",
		Args:    nameAndSize, ValidArgsFunction: cmdutil.First(env.CompleteNames(true, false)),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := cmdutil.VolumePath(args[0])
			if err != nil {
				return err
			}
			bytes, err := cmdutil.ParseVolumeSize(sizeText)
			if err != nil {
				return err
			}
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				file, err := meta.Resize(ctx, &metapb.ResizeRequest{Path: path, Size: bytes})
				if err != nil {
					return env.Explain(path[1:], err)
				}
				return env.Show(views.NewVolume(file), func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "%s is %s now\n", path[1:], size.Format(file.GetSize()))
					return err
				})
			})
		},
	}
	cmd.Flags().StringVarP(&sizeText, "size", "s", "", "new `SIZE`: 512M, 10G, 1T")
	return cmd
}

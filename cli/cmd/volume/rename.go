package volume

import (
	"context"
	"fmt"
	"path"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cli/cmdutil"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

func RenameCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "rename NAME NEW", Short: "Give a volume another name, or move it to another folder",
		Long: `Give a volume that nobody uses another name. Its snapshots, clones and NBD exports follow; clients that know it by its name have to be told.
In another folder it inherits that folder's attributes.`,
		Example: "  pstorage -c pcs1 rename demo db\n  pstorage -c pcs1 rename db archive/db",
		Args:    cmdutil.Exactly("NAME", "NEW"), ValidArgsFunction: cmdutil.First(env.CompleteNames(true, false)),
		RunE: func(cmd *cobra.Command, args []string) error {
			from, err := cmdutil.VolumePath(args[0])
			if err != nil {
				return err
			}
			to, err := cmdutil.NewPath(args[1])
			if err != nil {
				return err
			}
			return env.WithClient(cmd, func(ctx context.Context, meta *client.Client) error { return rename(ctx, env, meta, from, to) })
		},
	}
}

func rename(ctx context.Context, env *cmdutil.Env, meta *client.Client, from, to string) error {
	file, err := meta.Lookup(ctx, &metapb.LookupRequest{Path: from})
	if file.GetHolder() != "" { // a front end keeps a volume for some seconds after its last client
		if _, err = meta.Recall(ctx, &metapb.RecallRequest{Id: file.GetId()}); err == nil || status.Code(err) == codes.Unimplemented {
			file, err = meta.Lookup(ctx, &metapb.LookupRequest{Path: from})
		}
	}
	switch {
	case err != nil:
		return env.Explain(from[1:], err)
	case file.GetDirectory():
		return cmdutil.Usagef("%s is a folder: rename is for volumes", from[1:])
	case file.GetHolder() != "":
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s is in use on %s: disconnect its clients first", from[1:], file.GetHolderHost()))
	}
	request := &metapb.RenameRequest{Id: file.GetId(), Name: path.Base(from), NewName: path.Base(to), How: metapb.RenameRequest_KEEP}
	if request.Folder, err = folderNumber(ctx, meta, path.Dir(from)); err != nil {
		return env.Explain(from[1:], err)
	}
	if request.NewFolder, err = folderNumber(ctx, meta, path.Dir(to)); err != nil {
		return ExplainCreate(env, to, err)
	}
	if _, err = meta.Rename(ctx, request); status.Code(err) == codes.AlreadyExists {
		return env.Explain(to[1:], err)
	}
	if err == nil {
		env.Say("%s is called %s now", from[1:], to[1:])
	}
	return env.Explain(from[1:], err)
}

// folderNumber returns the number by which mounts know a folder.
func folderNumber(ctx context.Context, meta metapb.FilesClient, folder string) (uint64, error) {
	if folder == "/" {
		return fsm.Root, nil
	}
	parent, err := folderNumber(ctx, meta, path.Dir(folder))
	if err != nil {
		return 0, err
	}
	inode, err := meta.FindInode(ctx, &metapb.FindInodeRequest{Folder: parent, Name: path.Base(folder)})
	return inode.GetId(), err
}

package mds

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
)

func RemoveCommand(env *cmdutil.Env) *cobra.Command {
	var force, yes bool
	cmd := &cobra.Command{
		Use: "rm-mds ID", Short: "Take a metadata server out of the cluster",
		Long: `Take a metadata server out of the cluster. list-services -M shows the ids. If it runs, its daemon ends and says why; it never comes
back: its folder can be removed, and make-mds makes a new server. The one that leads hands over first.

This is refused for the last one, and if too few of the others are up: a cluster goes on only while more than half of its metadata
servers do. -f removes it all the same: then nothing can be changed in the cluster until enough of the others are up.`,
		Example: "  pstorage -c pcs1 list-services -M\n  pstorage -c pcs1 rm-mds 3",
		Args:    cmdutil.Exactly("ID"), ValidArgsFunction: cmdutil.First(env.CompleteServers(cmdutil.MetadataServerIDs)),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil || id == 0 {
				return cmdutil.Usagef("%q is not the id of a metadata server: list-services -M shows them", args[0])
			}
			if !yes {
				if err := confirmRemoveMDS(env, cmd, id); err != nil {
					return err
				}
			}
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				return removeMDS(ctx, env, meta, &metapb.RemoveMdsRequest{Id: id, Force: force})
			})
		},
	}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "although too few of the others are up")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return cmd
}

// confirmRemoveMDS shows the server and asks for confirmation. It closes the connection before it
// asks, as the answer may take long.
func confirmRemoveMDS(env *cmdutil.Env, cmd *cobra.Command, id uint64) error {
	var all []views.MDS
	err := env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		reply, err := meta.Status(ctx, &metapb.StatusRequest{})
		all = views.NewMDS(reply)
		return env.Explain(fmt.Sprintf("metadata server %d", id), err)
	})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(m views.MDS) bool { return m.ID == id })
	if i < 0 {
		return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("there is no metadata server %d: list-services -M shows them", id))
	}
	return env.Confirm(fmt.Sprintf("Remove metadata server %d (%s, %s), one of %d, from the cluster for good?", id, all[i].Address, all[i].Status, len(all)), "-y")
}

func removeMDS(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, in *metapb.RemoveMdsRequest) error {
	_, err := meta.RemoveMds(ctx, in)
	if status.Code(err) == codes.NotFound {
		return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%s: list-services -M shows them", status.Convert(err).Message()))
	}
	if err != nil {
		return env.Explain(fmt.Sprintf("metadata server %d", in.Id), err)
	}
	env.Say("metadata server %d is no longer part of the cluster; its folder can be removed", in.Id)
	return nil
}

// ListMDS shows all metadata servers of the cluster.
func ListMDS(env *cmdutil.Env, cmd *cobra.Command) error {
	return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		reply, err := meta.Status(ctx, &metapb.StatusRequest{})
		if err != nil {
			return env.Explain("list metadata servers", err)
		}
		view := views.NewMDS(reply)
		return env.Show(view, func(w io.Writer) error { return print.MDSTable(w, view) })
	})
}

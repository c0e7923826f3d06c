package security

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
)

func ListNodesCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list-nodes", Short: "List the machines that have joined the cluster",
		Long:    "List the machines that have joined the cluster with auth-node, what each may do, and whether it was revoked.",
		Example: "  pstorage -c pcs1 list-nodes",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				reply, err := meta.ListNodes(ctx, &metapb.ListNodesRequest{})
				if err != nil {
					return env.Explain("nodes", err)
				}
				view := views.NewNodes(reply)
				return env.Show(view, func(w io.Writer) error { return print.NodeTable(w, view) })
			})
		},
	}
}

func RevokeNodeCommand(env *cmdutil.Env) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use: "revoke-node NODE", Short: "Shut a machine out of the cluster",
		Long: `Shut a machine out of the cluster: its connections to the metadata servers end within seconds, and its certificate is worth nothing any more. NODE is its id, or its name
if only one has that (list-nodes). It can join again with the password, or a new token.
Its unused tokens, its console links and their sessions are revoked with it.

This is refused while a metadata server runs there, which would go on (rm-mds takes it out), or while chunks have their only good copies there (rm-cs moves them away).
A machine that was a metadata server knows the cluster's keys: if it was stolen, make a new cluster.`,
		Example: "  pstorage -c pcs1 revoke-node host7",
		Args:    cmdutil.Exactly("NODE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				return revokeNode(ctx, env, meta, args[0], force)
			})
		},
	}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "although a metadata server, or the only copies of chunks, are there")
	return cmd
}

func revokeNode(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, which string, force bool) error {
	reply, err := meta.ListNodes(ctx, &metapb.ListNodesRequest{})
	if err != nil {
		return env.Explain("node "+which, err)
	}
	node, err := nodeNamed(views.NewNodes(reply).Nodes, which)
	if err != nil {
		return err
	}
	id, err := uuid.Parse(node.ID)
	if err != nil {
		return err
	}
	left, err := meta.RevokeNode(ctx, &metapb.RevokeNodeRequest{Id: id[:], Force: force})
	if err != nil {
		return env.Explain("node "+which, err)
	}
	if left.GetRemainingTokens() > 0 {
		fmt.Fprintln(env.Err, "warning: unused tokens stay valid, and this machine may have issued them: upgrade all metadata servers, then run list-tokens and revoke-token")
	}
	return env.Show(node, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "machine %s (%s) is shut out\n", node.Machine, node.ID)
		if n := left.GetRevokedTokens(); err == nil && n > 0 {
			_, err = fmt.Fprintf(w, "unused tokens revoked with it: %d\n", n)
		}
		for _, s := range left.GetServers() {
			_, lineErr := fmt.Fprintf(w, "its chunk server %d is offline from now on: the cluster copies its %d chunks from others\n", s.GetId(), s.GetReplicas())
			err = errors.Join(err, lineErr)
		}
		return err
	})
}

// nodeNamed returns the node with an id, or the only node with a name that is not revoked.
func nodeNamed(all []views.Node, which string) (found views.Node, err error) {
	count, revoked := 0, false
	for _, n := range all {
		if n.ID == which {
			return n, nil
		}
		if n.Machine == which && n.Revoked == nil {
			found, count = n, count+1
		}
		revoked = revoked || n.Machine == which && n.Revoked != nil
	}
	switch count {
	case 0:
		if revoked {
			return found, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("node %q was revoked before", which))
		}
		return found, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("no node %q: list-nodes shows them", which))
	case 1:
		return found, nil
	}
	return found, cmdutil.Usagef("%d nodes are called %s, as after auth-node was run twice there: give the id (list-nodes), and revoke all of them if the machine is lost", count, which)
}

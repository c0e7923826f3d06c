package security

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/english"
)

// ListNodesCommand returns `pstorage list-nodes`.
func ListNodesCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list-nodes", Short: "List the hosts that have joined the cluster",
		Long: `List the hosts that have joined the cluster with auth-node. The list shows each host's roles and
whether its certificate has been revoked.`,
		Example: "  pstorage -c pcs1 list-nodes",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runListNodes),
	}
}

func runListNodes(ctx context.Context, env *cmdutil.Env, _ []string) error {
	nodes, err := env.Admin().Nodes(ctx)
	return cmdutil.Show(env, nodes, err, print.NodeTable)
}

type revokeNodeOptions struct {
	force bool
}

// RevokeNodeCommand returns `pstorage revoke-node`.
func RevokeNodeCommand(env *cmdutil.Env) *cobra.Command {
	var o revokeNodeOptions
	cmd := &cobra.Command{
		Use: "revoke-node NODE", Short: "Revoke a host's access to the cluster",
		Long: `Revoke a host's certificate. Its connections to the metadata servers close within seconds. Its
unused tokens, its console links and their sessions are also revoked. The host can rejoin with the
cluster password or a new token.

NODE is the ID shown by list-nodes, or the host name if it is unique.

The command refuses to revoke a host that runs a metadata server, because that server would keep
running. Remove the server first with rm-mds. It also refuses if the host holds the only healthy
replica of any chunk. Drain the host's chunk servers first with rm-cs.

A host that has run a metadata server holds the cluster's keys. If such a host is stolen, create a
new cluster.`,
		Example: "  pstorage -c pcs1 revoke-node host7",
		Args:    cmdutil.Exactly("NODE"),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "revoke the host even if it runs a metadata server or holds the only replicas of chunks")
	return cmd
}

func (o *revokeNodeOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	r, err := env.Admin().RevokeNode(ctx, args[0], o.force)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("revoked host %s (%s)", r.Node.Machine, r.Node.ID)
	if r.Tokens > 0 {
		text += fmt.Sprintf("\nalso revoked %s", english.Count(r.Tokens, "unused token"))
	}
	for _, s := range r.Servers {
		text += fmt.Sprintf("\nchunk server %d on that host is now offline; the cluster will rebuild its %s from other replicas",
			s.ID, english.Count(s.Chunks, "chunk"))
	}
	return env.Print(r.Node, "%s", text)
}

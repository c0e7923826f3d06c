package security

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// ListNodesCommand returns `pstorage list-nodes`.
func ListNodesCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list-nodes", Short: "List the machines that have joined the cluster",
		Long:    "List the machines that have joined the cluster with auth-node, what each may do, and whether it was revoked.",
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
		Use: "revoke-node NODE", Short: "Shut a machine out of the cluster",
		Long: `Shut a machine out of the cluster: its connections to the metadata servers end within seconds, and its certificate is worth nothing any more. NODE is its id, or its name
if only one has that (list-nodes). It can join again with the password, or a new token.
Its unused tokens, its console links and their sessions are revoked with it.

This is refused while a metadata server runs there, which would go on (rm-mds takes it out), or while chunks have their only good copies there (rm-cs moves them away).
A machine that was a metadata server knows the cluster's keys: if it was stolen, make a new cluster.`,
		Example: "  pstorage -c pcs1 revoke-node host7",
		Args:    cmdutil.Exactly("NODE"),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "although a metadata server, or the only copies of chunks, are there")
	return cmd
}

func (o *revokeNodeOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	r, err := env.Admin().RevokeNode(ctx, args[0], o.force)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("machine %s (%s) is shut out", r.Node.Machine, r.Node.ID)
	if r.Tokens > 0 {
		text += fmt.Sprintf("\nunused tokens revoked with it: %d", r.Tokens)
	}
	for _, s := range r.Servers {
		text += fmt.Sprintf("\nits chunk server %d is offline from now on: the cluster copies its %d chunks from others", s.ID, s.Chunks)
	}
	return env.Print(r.Node, "%s", text)
}

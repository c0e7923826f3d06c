package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// ListHostsCommand returns `pstorage list-hosts`.
func ListHostsCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list-hosts", Short: "List the hosts that store or serve volumes",
		Long: `List the hosts that run chunk servers or a front end, or that take part in high availability. To
list every host with its daemons and their state, use "pstorage host list".`,
		Example: "  pstorage -c pcs1 list-hosts",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runListHosts),
	}
}

func runListHosts(ctx context.Context, env *cmdutil.Env, _ []string) error {
	hosts, err := env.Admin().Hosts(ctx)
	return cmdutil.Show(env, append([]*views.Host{}, hosts...), err, print.HostTable)
}

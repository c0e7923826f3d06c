// Package hosts has the commands that act on whole hosts, and on the password with which they join.
package hosts

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/plan"
	"pstorage/cli/print"
)

// Command returns `pstorage host`.
func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "host", Short: "List, service and remove hosts",
		Long: `Manage a host with all of its daemons. Except for clean, you can run these commands on any host that
has the admin role. To add a host, use "pstorage join".`,
		Example: "  pstorage host list\n  pstorage host maintenance b3 on\n  pstorage host remove b3",
		Args:    env.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(listCommand(env), maintenanceCommand(env), removeCommand(env), cleanCommand(env))
	return cmd
}

func listCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the hosts with their daemons",
		Long: `List each host with its metadata server (mdsd), chunk servers (csd) and front ends.

A host is up, degraded (some daemons are down or failing), down, in maintenance, or being removed. A
client has a certificate and no daemons. If several hosts have the same name, the list shows the IDs
that select them.`,
		Example: "  pstorage host list",
		Args:    cmdutil.Exactly(),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, _ []string) error {
			all, err := env.Admin().HostStatuses(ctx)
			return cmdutil.Show(env, all, err, print.HostStatusTable)
		}),
	}
}

func completeHosts(env *cmdutil.Env) cobra.CompletionFunc {
	return cmdutil.CompleteFrom(env, (*admin.Client).HostStatuses, func(h views.HostStatus) string { return h.Name + "\t" + h.State })
}

// texts adapts the progress of a step to package admin.
func texts(progress plan.Progress) func(string) { return func(text string) { progress("%s", text) } }

func warn(env *cmdutil.Env, p *admin.HostPlan) { env.Warn(views.Map(p.Warnings, views.Printable)) }

package nbd

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

type exportOptions struct{ admin.NBDExportOptions }

func exportCommand(env *cmdutil.Env) *cobra.Command {
	var o exportOptions
	cmd := &cobra.Command{
		Use:   "export VOLUME[@SNAPSHOT] [--as NAME] [--to CLIENT,...] [--on HOST,...] [--address IP] [--read-only]",
		Short: "Export a volume over NBD to specific clients",
		Long: `Export a volume or snapshot over NBD, optionally under another name, from specific hosts or to
specific clients. The rules apply to new connections. Exporting the same volume under the same name
again replaces them.

An exported volume is available over NBD only through its exports. Its snapshots are available to
the same clients as NAME@SNAPSHOT. Exporting a snapshot adds a way to reach it and does not restrict
clients that can access the volume. A volume without exports is available under its own name to
every client that can reach the server, unless targetd runs with --nbd-only-exports.

With --to, --read-only or --address, the volume and its snapshots are not served over iSCSI. With
--on, they are served over iSCSI only on those hosts. One export of a volume can have a floating
address. The volume's other exports are served by the same host and move with it.

CLIENT is cert:NAME for a client with a TLS certificate of that name, an IP address, a network such
as 10.0.0.0/24, or unix for clients on a Unix socket. HOST is a host name, or the ID from "pstorage
host-id", which does not change when the host is renamed.`,
		Example: `  pstorage nbd export demo --to cert:guest1
  pstorage nbd export db/data@nightly --as backup --to 10.0.0.7,unix --on host2`,
		Args: cmdutil.Exactly("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: env.RunE(o.run),
	}
	f := cmd.Flags()
	f.StringVar(&o.Name, "as", "", "`NAME` of the export (default: the volume name)")
	f.StringVar(&o.Address, "address", "", "floating `IP[:PORT]` that fails over with the export (requires shaman)")
	f.BoolVar(&o.ReadOnly, "read-only", false, "make the export read-only")
	f.StringSliceVar(&o.Hosts, "on", nil, "comma-separated names or IDs of the `HOST`s that serve the export (default: all)")
	f.StringSliceVar(&o.Clients, "to", nil, "comma-separated `CLIENT`s allowed to connect (default: all)")
	return cmd
}

func (o *exportOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	e, err := env.Admin().ExportNBD(ctx, args[0], o.NBDExportOptions)
	return env.Result(e, err, "exported %s as %s", e.Of(), e.Name)
}

func unexportCommand(env *cmdutil.Env) *cobra.Command {
	names := cmdutil.CompleteFrom(env, (*admin.Client).NBDExports, func(e views.NBDExport) string { return e.Name })
	return &cobra.Command{
		Use: "unexport NAME", Short: "Remove an NBD export",
		Long: `Remove an NBD export. Existing connections continue until the client or server closes them.

If this was the volume's last export, the volume becomes available to every client under its own
name, unless targetd runs with --nbd-only-exports.`,
		Example: "  pstorage nbd unexport backup",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: cmdutil.First(names),
		RunE: env.RunE(runUnexport),
	}
}

func runUnexport(ctx context.Context, env *cmdutil.Env, args []string) error {
	exposed, err := env.Admin().UnexportNBD(ctx, args[0])
	if err != nil {
		return err
	}
	env.Say("removed export %s", args[0])
	if exposed != "" {
		env.Say("%s has no other exports and is now available to every client under its own name, unless targetd runs with "+
			"--nbd-only-exports", exposed)
	}
	return nil
}

func exportsCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "exports", Short: "List the NBD exports defined in the cluster",
		Long: "List the NBD exports defined in the cluster, with their hosts and clients. To see what a particular\n" +
			"server offers to this host, use \"list-exports\".",
		Example: "  pstorage nbd exports\n  pstorage nbd exports --json",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runExports),
	}
}

func runExports(ctx context.Context, env *cmdutil.Env, _ []string) error {
	all, err := env.Admin().NBDExports(ctx)
	return cmdutil.Show(env, all, err, print.NBDExportTable)
}

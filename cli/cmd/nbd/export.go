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
		Short: "Say what is exported over NBD: where, and to whom",
		Long: `Export a volume, or a snapshot, over NBD: under a name, by the front ends of some hosts alone, to some clients alone. It holds for connections made from then on; given
again for the same name and volume, it takes the place of what was said before.

A volume that is exported so is served in no other way, nor are its snapshots: these are the exports NAME@SNAPSHOT, for the same clients. An export of a snapshot
is one more way to it, and keeps nobody away who may have the volume. Volumes that no export is of are served by their names to everybody who can reach the server, unless targetd was
started with --nbd-only-exports.

With --to, --read-only or --address, the volume and its snapshots are not served over iSCSI either.
With --on, they are served over iSCSI only on those hosts. One export of a volume can have an
address; its other exports are served by the same host, and move with it.

A CLIENT is cert:NAME, who has shown a certificate of that name; an address, or a range of them, as 10.0.0.0/24; or unix, who comes through a unix socket.`,
		Example: `  pstorage nbd export demo --to cert:guest1
  pstorage nbd export db/data@nightly --as backup --to 10.0.0.7,unix --on host2`,
		Args: cmdutil.Exactly("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: env.RunE(o.run),
	}
	f := cmd.Flags()
	f.StringVar(&o.Name, "as", "", "`NAME` of the export (default: that of the volume)")
	f.StringVar(&o.Address, "address", "", "`IP[:PORT]` of its own, which moves with it between the hosts that take part in high availability (shaman)")
	f.BoolVar(&o.ReadOnly, "read-only", false, "nobody writes to the volume through it")
	f.StringSliceVar(&o.Hosts, "on", nil, "`HOST` whose front end serves it, by name or identity; several apart by commas (default: all)")
	f.StringSliceVar(&o.Clients, "to", nil, "`CLIENT` that it is for; several apart by commas (default: all)")
	return cmd
}

func (o *exportOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	e, err := env.Admin().ExportNBD(ctx, args[0], o.NBDExportOptions)
	return env.Result(e, err, "exported %s as %s", e.Of(), e.Name)
}

func unexportCommand(env *cmdutil.Env) *cobra.Command {
	names := cmdutil.CompleteFrom(env, (*admin.Client).NBDExports, func(e views.NBDExport) string { return e.Name })
	return &cobra.Command{
		Use: "unexport NAME", Short: "Take an export back",
		Long: `Take an export back. Connections that there are go on: they end when the client, or the server, does. If no other export is of the volume, it is served by its own name
to everybody again, unless targetd was started with --nbd-only-exports.`,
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
	env.Say("%s is not exported any more.", args[0])
	if exposed != "" {
		env.Say("No other export is of %s: everybody who can reach a server gets it by that name now, "+
			"unless targetd was started with --nbd-only-exports.", exposed)
	}
	return nil
}

func exportsCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "exports", Short: "List what is exported, where, and to whom",
		Long:    "List what the cluster has on record as exported over NBD. What one server serves, to this host, is listed by list-exports.",
		Example: "  pstorage nbd exports\n  pstorage nbd exports --json",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runExports),
	}
}

func runExports(ctx context.Context, env *cmdutil.Env, _ []string) error {
	all, err := env.Admin().NBDExports(ctx)
	return cmdutil.Show(env, all, err, print.NBDExportTable)
}

package nbd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/cli/cmd/snapshot"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/namespace"
)

// nbdExportFlags are the flags of export.
type nbdExportFlags struct {
	as, address  string
	readOnly     bool
	hosts, whoms []string
}

func nbdExportCommand(env *cmdutil.Env) *cobra.Command {
	var flags nbdExportFlags
	cmd := &cobra.Command{
		Use: "export VOLUME[@SNAPSHOT] [--as NAME] [--to CLIENT,...] [--on HOST,...] [--address IP] [--read-only]", Short: "Say what is exported over NBD: where, and to whom",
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
		RunE: func(cmd *cobra.Command, args []string) error {
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				request, err := nbdExportOf(ctx, env, meta, args[0])
				if err != nil {
					return err
				}
				request.Name = strings.Trim(args[0], "/")
				if flags.as != "" {
					request.Name = flags.as
				}
				request.Address = flags.address
				request.ReadOnly, request.Hosts, request.Clients = flags.readOnly || request.Snapshot != "", trimmed(flags.hosts), trimmed(flags.whoms)
				made, err := meta.SetExport(ctx, &metapb.SetExportRequest{Export: request})
				if err != nil {
					return explainNBDExport(env.Explain("export "+request.Name, err), err)
				}
				if made.GetAddress() != "" && len(made.GetClients()) == 0 {
					fmt.Fprintf(env.Err, "warning: everybody who reaches %s can use %s; --to CLIENT limits that\n", made.GetAddress(), made.GetName())
				}
				view := views.NewNBDExport(made)
				return env.Show(view, func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "exported %s as %s\n", view.Of(), view.Name)
					return err
				})
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&flags.as, "as", "", "`NAME` of the export (default: that of the volume)")
	f.StringVar(&flags.address, "address", "", "`IP[:PORT]` of its own, which moves with it between the hosts that take part in high availability (shaman)")
	f.BoolVar(&flags.readOnly, "read-only", false, "nobody writes to the volume through it")
	f.StringSliceVar(&flags.hosts, "on", nil, "`HOST` whose front end serves it, by name or identity; several apart by commas (default: all)")
	f.StringSliceVar(&flags.whoms, "to", nil, "`CLIENT` that it is for; several apart by commas (default: all)")
	return cmd
}

// trimmed removes the spaces that people type after commas.
func trimmed(list []string) (out []string) {
	for _, one := range list {
		if one = strings.TrimSpace(one); one != "" {
			out = append(out, one)
		}
	}
	return out
}

// nbdExportOf makes an export of a volume or a snapshot. A volume whose name contains an "@" takes
// precedence over a snapshot.
func nbdExportOf(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, name string) (*metapb.Export, error) {
	path, err := cmdutil.VolumePath(name)
	if err != nil {
		return nil, err
	}
	_, err = meta.Lookup(ctx, &metapb.LookupRequest{Path: path})
	switch {
	case err == nil:
		return &metapb.Export{Path: path}, nil
	case status.Code(err) != codes.NotFound || !strings.Contains(name, "@"):
		return nil, env.Explain(name, err)
	}
	if disk, snapshot, _ := strings.Cut(name, "@"); namespace.IsDisk(disk) {
		return diskSnapshot(path, snapshot)
	}
	s, err := snapshot.FindSnapshot(ctx, env, meta, name)
	if err != nil {
		return nil, err
	}
	view := views.NewSnapshot(s)
	return &metapb.Export{Path: s.GetPath(), Snapshot: strings.TrimPrefix(view.At(), view.Volume+"@")}, nil
}

// diskSnapshot makes an export of a snapshot that a ploop disk keeps itself.
func diskSnapshot(path, snapshot string) (*metapb.Export, error) {
	id, err := descriptor.ParseGUID(snapshot)
	if err != nil {
		return nil, cmdutil.Usagef("%w", err)
	}
	return &metapb.Export{Path: strings.TrimSuffix(path, "@"+snapshot), Snapshot: string(id)}, nil
}

// explainNBDExport keeps the message of the metadata servers if they have refused the request.
func explainNBDExport(explained, err error) error {
	switch status.Code(err) {
	case codes.AlreadyExists:
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s; unexport it first, or give another name with --as", status.Convert(err).Message()))
	case codes.NotFound:
		return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%s", status.Convert(err).Message()))
	}
	return explained
}

func nbdUnexportCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "unexport NAME", Short: "Take an export back",
		Long: `Take an export back. Connections that there are go on: they end when the client, or the server, does. If no other export is of the volume, it is served by its own name
to everybody again, unless targetd was started with --nbd-only-exports.`,
		Example: "  pstorage nbd unexport backup",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: completeNBDExports(env),
		RunE: func(cmd *cobra.Command, args []string) error {
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				before, err := meta.ListExports(ctx, &metapb.ListExportsRequest{})
				volume := exposedVolume(before.GetExports(), args[0])
				if err == nil {
					_, err = meta.DeleteExport(ctx, &metapb.DeleteExportRequest{Name: args[0]})
				}
				if err != nil {
					return explainNBDExport(env.Explain("unexport "+args[0], err), err)
				}
				env.Say("%s is not exported any more.", args[0])
				if volume != "" {
					env.Say("No other export is of %s: everybody who can reach a server gets it by that name now, unless targetd was started with --nbd-only-exports.", volume)
				}
				return nil
			})
		},
	}
}

// exposedVolume returns the volume that other clients could use without the named export, because
// only that export restricts it; empty: there is none. Exports of snapshots restrict nothing.
func exposedVolume(exports []*metapb.Export, name string) string {
	exports = slices.DeleteFunc(slices.Clone(exports), func(e *metapb.Export) bool { return e.GetSnapshot() != "" })
	i := slices.IndexFunc(exports, func(e *metapb.Export) bool { return e.GetName() == name })
	if i < 0 || slices.ContainsFunc(exports, func(e *metapb.Export) bool { return e.GetPath() == exports[i].GetPath() && e.GetName() != name }) {
		return ""
	}
	return exports[i].GetPath()[1:]
}

func nbdExportsCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "exports", Short: "List what is exported, where, and to whom",
		Long:    "List what the cluster has on record as exported over NBD. What one server serves, to this host, is listed by list-exports.",
		Example: "  pstorage nbd exports\n  pstorage nbd exports --json",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				reply, err := meta.ListExports(ctx, &metapb.ListExportsRequest{})
				if err != nil {
					return env.Explain("list exports", err)
				}
				shown := views.NewNBDExports(reply.GetExports())
				return env.Show(shown, func(w io.Writer) error { return print.NBDExportTable(w, shown) })
			})
		},
	}
}

// completeNBDExports completes the names of exports.
func completeNBDExports(env *cmdutil.Env) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		env.Timeout = cmdutil.CompleteTime
		_ = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
			reply, err := meta.ListExports(ctx, &metapb.ListExportsRequest{})
			for _, e := range reply.GetExports() {
				if len(args) == 0 {
					names = append(names, e.GetName())
				}
			}
			return err
		})
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

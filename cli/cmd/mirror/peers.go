package mirror

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/backup/mirror"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/smallfile"
)

const listenUsage = "comma-separated `HOST[:PORT]` addresses that this site's front ends bind"

func completePeers(env *cmdutil.Env) cobra.CompletionFunc {
	return cmdutil.CompleteFrom(env, (*admin.Client).MirrorPeers, func(p views.MirrorPeer) string { return p.Name })
}

func pairFlags(cmd *cobra.Command, o *admin.PairOptions) {
	cmd.Flags().StringSliceVar(&o.Addresses, "address", nil,
		"comma-separated `HOST[:PORT]` addresses at which the peer reaches this site's front ends (default port "+admin.DefaultMirrorPort+")")
	cmd.Flags().StringSliceVar(&o.Listen, "listen", nil, listenUsage+" (default: --address)")
	cmd.Flags().StringVar(&o.Directory, "directory", "", "create the peer's volumes below `DIR` (default: under their own names)")
}

func inviteCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.PairOptions
	var expires string
	cmd := &cobra.Command{
		Use: "invite PEER --address HOST,...", Short: "Create a token for pairing with another cluster",
		Long: `Print a token with which one other cluster can pair with this one. PEER is the name by which this
cluster will know it. The token works once. Protect it like a password, and pass it to "mirror join"
at the other site.

List at least two hosts that run targetd and have the admin role, so that mirroring survives the
failure of one. They listen from now on, until the token expires unused or you run "mirror unpair".`,
		Example: "  pstorage -c east mirror invite west --address 192.0.2.1,192.0.2.2 >token",
		Args:    cmdutil.Exactly("PEER"), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			lifetime, err := admin.ParseLifetime(expires)
			if err != nil {
				return err
			}
			token, err := env.Admin().InvitePeer(ctx, args[0], o, lifetime)
			return env.Result(map[string]string{"token": token}, err, "%s", token)
		}),
	}
	pairFlags(cmd, &o)
	cmd.Flags().StringVar(&expires, "expires", "", "`TIME` until the token expires, at most 7d (default 1h)")
	return cmd
}

func joinCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.PairOptions
	var file string
	cmd := &cobra.Command{
		Use: "join PEER --address HOST,... --token-file FILE", Short: "Pair with the cluster that issued a token",
		Long: `Pair this cluster with the one where "mirror invite" was run. PEER is the name by which this cluster
will know it. Afterwards, either cluster can mirror volumes to the other. If the command is
interrupted, run it again with the same token.`,
		Example: "  pstorage -c west mirror join east --address 198.51.100.1,198.51.100.2 --token-file token",
		Args:    cmdutil.Exactly("PEER"), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			token, err := readToken(env, file)
			if err != nil {
				return err
			}
			peer, err := env.Admin().JoinPeer(ctx, args[0], smallfile.Decode(token), o)
			return env.Result(peer, err, "paired with %s", peer.Name)
		}),
	}
	pairFlags(cmd, &o)
	cmd.Flags().StringVar(&file, "token-file", "", "read the token from `FILE`, or from standard input if it is -")
	return cmd
}

func readToken(env *cmdutil.Env, file string) ([]byte, error) {
	switch file {
	case "":
		return nil, cmdutil.Usagef("--token-file is required; create the token with mirror invite at the other site")
	case "-":
		return io.ReadAll(io.LimitReader(env.In, mirror.MaxToken+1))
	}
	return smallfile.Read(file, mirror.MaxToken)
}

func peersCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "peers", Short: "List paired and invited clusters",
		Long:    "List the clusters that are paired with this one, and the pairings that are not complete.",
		Example: "  pstorage -c east mirror peers", Args: cmdutil.Exactly(),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, _ []string) error {
			all, err := env.Admin().MirrorPeers(ctx)
			return cmdutil.Show(env, all, err, print.MirrorPeerTable)
		}),
	}
}

func setPeerCommand(env *cmdutil.Env) *cobra.Command {
	var addresses, listen []string
	cmd := &cobra.Command{
		Use: "set-peer PEER", Short: "Change the addresses of a pairing",
		Long: `Change the addresses of a pairing at this site. After you replace a host, set --listen at its site
and --peer-address at the other.`,
		Example: "  pstorage -c west mirror set-peer east --peer-address 192.0.2.1,192.0.2.3",
		Args:    cmdutil.Exactly("PEER"), ValidArgsFunction: cmdutil.First(completePeers(env)),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			if len(addresses)+len(listen) == 0 {
				return cmdutil.Usagef("specify --peer-address or --listen")
			}
			peer, err := env.Admin().SetMirrorPeer(ctx, args[0], addresses, listen)
			return env.Result(peer, err, "changed peer %s", peer.Name)
		}),
	}
	cmd.Flags().StringSliceVar(&addresses, "peer-address", nil, "comma-separated `HOST[:PORT]` addresses of the peer's front ends")
	cmd.Flags().StringSliceVar(&listen, "listen", nil, listenUsage)
	return cmd
}

func unpairCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "unpair PEER", Short: "Revoke a pairing or an unused token",
		Long: `Delete the keys of a pairing at this site. The peer loses all access at once. Mirrors keep their
volumes and roles, and resume if you pair the clusters again under the same names.`,
		Example: "  pstorage -c east mirror unpair west",
		Args:    cmdutil.Exactly("PEER"), ValidArgsFunction: cmdutil.First(completePeers(env)),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			plan, err := env.Admin().PlanUnpair(ctx, args[0])
			if err == nil && !yes {
				err = env.Confirm(plan.Question(), "--yes")
			}
			if err == nil {
				err = env.Admin().Unpair(ctx, plan)
			}
			return env.Result(map[string]string{"name": args[0]}, err, "unpaired %s", args[0])
		}),
	}
	yesFlag(cmd, &yes)
	return cmd
}

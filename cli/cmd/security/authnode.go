// Package security has the commands that control access: auth-node, nodes, tokens, protection of
// connections, and console accounts.
package security

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/internal/smallfile"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
)

// authNodeOptions has the flags of auth-node.
type authNodeOptions struct {
	ask, isNew                     bool
	passwordFile, tokenFile, roles string
}

// AuthNodeCommand returns `pstorage auth-node`.
func AuthNodeCommand(env *cmdutil.Env) *cobra.Command {
	var n authNodeOptions
	cmd := &cobra.Command{
		Use: "auth-node", Short: "Join this host to a cluster with a password or token",
		Long: `Join this host to a cluster. The host receives a certificate that identifies it from then on, and
its daemons renew the certificate automatically. Run the command once on each host. Any servers
given with -b are added to the host's bs.list, so later commands do not need that flag.

The command prompts for the cluster password. Neither the password nor anything that could be used
to guess it leaves this host. For unattended installations, use a token from make-token instead.

Any user who can read /etc/pstorage/clusters/CLUSTER/auth_digest.key can act with this host's roles.
By default, the file is readable by root and by members of the pstorage group, if that group exists.`,
		Example: `  pstorage -c pcs1 auth-node
  pstorage -c pcs1 auth-node --roles client --token-file /root/token`,
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return authNode(cmd.Context(), env, n) },
	}
	cmd.Flags().BoolVarP(&n.ask, "password", "p", false, "prompt for the cluster password (the default if no file is given)")
	cmd.Flags().StringVar(&n.passwordFile, "password-file", "", "read the cluster password from `FILE`")
	cmd.Flags().StringVar(&n.tokenFile, "token-file", "", "join with the token in `FILE`, which determines the host's roles")
	cmd.Flags().StringVar(&n.roles, "roles", trust.Everything.String(), "comma-separated `ROLES` to grant to this host")
	cmd.Flags().BoolVar(&n.isNew, "new", false, "join as a new host, if this host is a clone of one that has already joined")
	cmd.MarkFlagsMutuallyExclusive("password-file", "token-file")
	cmd.MarkFlagsMutuallyExclusive("password", "token-file")
	return cmd
}

func authNode(ctx context.Context, env *cmdutil.Env, n authNodeOptions) error {
	if err := env.NeedCluster(); err != nil {
		return err
	}
	roles, err := trust.ParseRoles(n.roles)
	if err != nil {
		return cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	servers, err := env.Admin().Addresses()
	if err != nil {
		return err
	}
	var former *trust.Identity
	if !n.isNew {
		former = member(ctx, env)
	}
	if former != nil && former.Roles == roles && n.tokenFile == "" {
		return showJoined(env, *former, "has already joined")
	}
	attempt, err := joining(env, n)
	if err != nil {
		return err
	}
	got, err := host.Enroll(ctx, env, servers, roles, attempt)
	if err != nil {
		return err
	}
	if err := showJoined(env, got, "has joined"); err != nil || former == nil {
		return err
	}
	fmt.Fprintf(env.Err, "this host's previous certificate remains valid until you revoke it: pstorage -c %s revoke-node %v\n", env.Cluster, former.Node)
	return nil
}

// member returns this machine's identity in the cluster, or nil if it has none that the cluster
// accepts. A second one would not own the chunk servers that run here.
func member(ctx context.Context, env *cmdutil.Env) *trust.Identity {
	have, err := trust.NewFile(env.Layout(), slog.New(slog.DiscardHandler)).Credentials()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, admin.ProbeTimeout)
	defer cancel()
	all, _ := env.Admin().Nodes(ctx)
	if slices.ContainsFunc(all.Nodes, func(n views.Node) bool { return n.ID == views.UUIDText(have.Identity.Node[:]) && n.Revoked == nil }) {
		return &have.Identity
	}
	return nil
}

func showJoined(env *cmdutil.Env, id trust.Identity, how string) error {
	return env.Print(map[string]string{"node": id.Node.String(), "machine": id.Machine, "roles": id.Roles.String()},
		"host %s %s cluster %s (roles: %v)", id.Machine, how, env.Cluster, id.Roles)
}

// joining returns the way in which the machine proves that it may join: by token or by password.
func joining(env *cmdutil.Env, n authNodeOptions) (host.Enrollment, error) {
	if n.tokenFile != "" {
		text, err := smallfile.ReadText(n.tokenFile, smallfile.DefaultLimit)
		if err != nil {
			return nil, err
		}
		token, err := join.ParseToken(text)
		if err != nil {
			return nil, cmdutil.Usagef("%s: %w", n.tokenFile, err)
		}
		return host.ByToken(token), nil
	}
	password, err := env.Password(true, n.passwordFile, false)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, servers []string, m join.Machine) (got *trust.Credentials, err error) {
		err = password.Try(func(password string) error {
			got, err = host.AskToJoin(ctx, servers, func(ctx context.Context, c net.Conn) (*trust.Credentials, error) {
				return join.WithPassword(ctx, c, m, password)
			})
			return err
		}, func(err error) bool { return errors.Is(err, join.ErrPassword) })
		return got, err
	}, nil
}

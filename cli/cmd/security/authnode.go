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
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/meta/retry"
	"pstorage/meta/smallfile"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
	"pstorage/meta/trust/transport"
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
		Use: "auth-node", Short: "Let this machine join a cluster, with the cluster's password or a token",
		Long: `Let this machine join a cluster: it gets a certificate, by which the cluster knows it from then on. Once on each machine; daemons renew the certificate.
The servers that -b names are added to the cluster's bs.list on this machine, where all other commands find them.

The password is asked for. It does not leave this machine, nor anything by which it could be guessed. A token (make-token) is for machines that are installed unattended.

Who can read /etc/pstorage/clusters/CLUSTER/auth_digest.key can do what the machine's roles allow: by default root, and the members of the group pstorage, if there is one.`,
		Example: `  pstorage -c pcs1 auth-node
  pstorage -c pcs1 auth-node --roles client --token-file /root/token`,
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return authNode(cmd.Context(), env, n) },
	}
	cmd.Flags().BoolVarP(&n.ask, "password", "p", false, "ask for the cluster's password (so it is, unless one of the files is given)")
	cmd.Flags().StringVar(&n.passwordFile, "password-file", "", "read the cluster's password from `FILE`")
	cmd.Flags().StringVar(&n.tokenFile, "token-file", "", "join with the token in `FILE`, which has the roles that it was made for")
	cmd.Flags().StringVar(&n.roles, "roles", trust.Everything.String(), "what the machine may do: `ROLE`s, apart by commas")
	cmd.Flags().BoolVar(&n.isNew, "new", false, "although it has joined: this machine is a copy of another, which keeps its certificate")
	cmd.MarkFlagsMutuallyExclusive("password-file", "token-file")
	cmd.MarkFlagsMutuallyExclusive("password", "token-file")
	return cmd
}

// joinPlan asks the metadata servers for a certificate.
type joinPlan func(ctx context.Context, servers []string, m join.Machine) (*trust.Credentials, error)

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
		return showJoined(env, *former, "had already joined")
	}
	attempt, err := joining(env, n)
	if err != nil {
		return err
	}
	me, err := env.Admin().ThisHost()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	got, err := attempt(ctx, servers, join.Machine{Cluster: env.Cluster, Name: me.Name, Roles: roles})
	if err != nil {
		return notJoined(env.Cluster, err)
	}
	if err := host.SaveCredentials(env, got); err != nil {
		return err
	}
	if err := host.ListBootstrap(env, env.Servers); err != nil { // so that further commands need no -b
		return err
	}
	if err := showJoined(env, got.Identity, "has joined"); err != nil || former == nil {
		return err
	}
	fmt.Fprintf(env.Err, "until you revoke it, the cluster also accepts what this machine was before: pstorage -c %s revoke-node %v\n", env.Cluster, former.Node)
	return nil
}

// electionTimeout is how long auth-node waits for metadata servers that run, but have no leader.
const electionTimeout = 3 * time.Second

// askToJoin is join.Ask, repeated during an election. A script gets here a moment after it has
// started the cluster's first metadata server.
func askToJoin(ctx context.Context, servers []string, attempt func(context.Context, net.Conn) (*trust.Credentials, error)) (*trust.Credentials, error) {
	for end := time.Now().Add(electionTimeout); ; {
		got, err := join.Ask(ctx, servers, attempt)
		if !errors.Is(err, join.ErrNotNow) || time.Now().After(end) {
			return got, err
		}
		if retry.Sleep(ctx, electionTimeout/10) != nil {
			return nil, err
		}
	}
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
		"machine %s %s cluster %s, as %v", id.Machine, how, env.Cluster, id.Roles)
}

// joining returns the way in which the machine proves that it may join: by token or by password.
func joining(env *cmdutil.Env, n authNodeOptions) (joinPlan, error) {
	if n.tokenFile != "" {
		text, err := smallfile.ReadText(n.tokenFile, smallfile.DefaultLimit)
		if err != nil {
			return nil, err
		}
		token, err := join.ParseToken(text)
		if err != nil {
			return nil, cmdutil.Usagef("%s: %w", n.tokenFile, err)
		}
		return func(ctx context.Context, servers []string, m join.Machine) (*trust.Credentials, error) {
			return askToJoin(ctx, servers, func(ctx context.Context, c net.Conn) (*trust.Credentials, error) {
				return join.WithToken(ctx, c, m, token)
			})
		}, nil
	}
	password, err := env.Password(true, n.passwordFile, false)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, servers []string, m join.Machine) (got *trust.Credentials, err error) {
		err = password.Try(func(password string) error {
			got, err = askToJoin(ctx, servers, func(ctx context.Context, c net.Conn) (*trust.Credentials, error) {
				return join.WithPassword(ctx, c, m, password)
			})
			return err
		}, func(err error) bool { return errors.Is(err, join.ErrPassword) })
		return got, err
	}, nil
}

// notJoined returns the error with its exit code.
func notJoined(cluster string, err error) error {
	err = fmt.Errorf("join cluster %s: %w", cluster, err)
	switch {
	case errors.Is(err, join.ErrToken), errors.Is(err, join.ErrServer):
		err = fmt.Errorf("%w: make another with make-token, on a machine with the role admin", err)
	case errors.Is(err, join.ErrCluster):
		err = fmt.Errorf("%w: check the name (-c) and the address (-b)", err)
	}
	for _, refusal := range []error{join.ErrPassword, join.ErrNoPassword, join.ErrToken, join.ErrServer,
		join.ErrCluster, join.ErrWait, transport.ErrRefused, trust.ErrClock} {
		if errors.Is(err, refusal) {
			return cmdutil.Coded(cmdutil.ExitRefused, err)
		}
	}
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	if unreached := (*net.OpError)(nil); errors.As(err, &unreached) {
		text += " (is mdsd running, and is -b right?)"
	}
	return cmdutil.Coded(cmdutil.ExitUnreachable, errors.New(text))
}

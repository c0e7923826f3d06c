package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"pstorage/cli/cmdutil"
	"pstorage/internal/retry"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
	"pstorage/meta/trust/transport"
)

// Enrollment asks the metadata servers for a certificate.
type Enrollment func(ctx context.Context, servers []string, m join.Machine) (*trust.Credentials, error)

// ByToken returns the enrollment with a token.
func ByToken(token join.Token) Enrollment {
	return func(ctx context.Context, servers []string, m join.Machine) (*trust.Credentials, error) {
		return AskToJoin(ctx, servers, func(ctx context.Context, c net.Conn) (*trust.Credentials, error) {
			return join.WithToken(ctx, c, m, token)
		})
	}
}

// Enroll obtains this host's certificate, and saves it together with the servers' addresses.
func Enroll(ctx context.Context, env *cmdutil.Env, servers []string, roles trust.Roles, attempt Enrollment) (trust.Identity, error) {
	me, err := env.Admin().ThisHost()
	if err != nil {
		return trust.Identity{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	got, err := attempt(ctx, servers, join.Machine{Cluster: env.Cluster, Name: me.Name, Roles: roles})
	if err != nil {
		return trust.Identity{}, explainJoin(env.Cluster, err)
	}
	// The list comes first, so that a host with a certificate never needs -b.
	if err := ListBootstrap(env, env.Servers); err != nil {
		return got.Identity, err
	}
	if err := SaveCredentials(env, got); err != nil {
		return got.Identity, err
	}
	if err := learnServers(ctx, env, servers); err != nil {
		env.Warn([]string{fmt.Sprintf("cannot save the addresses of the other metadata servers: %v; the next command will try again", err)})
	}
	return got.Identity, nil
}

// learnServers saves the addresses of all metadata servers, so that this host does not depend on
// the one through which it has joined. It connects anew, to present the new certificate.
func learnServers(ctx context.Context, env *cmdutil.Env, servers []string) error {
	c, err := client.New(servers, client.WithNode(env.Layout()))
	if err != nil {
		return err
	}
	defer c.Close()
	members, err := c.Members(ctx, &metapb.MembersRequest{})
	if err != nil {
		return err
	}
	return discovery.Learn(env.Layout(), members.ClientAddresses)
}

// electionTimeout is how long a joining host waits for the metadata servers to elect a leader.
const electionTimeout = 3 * time.Second

// AskToJoin is join.Ask, repeated during an election. A script gets here a moment after it has
// started the cluster's first metadata server.
func AskToJoin(ctx context.Context, servers []string, attempt func(context.Context, net.Conn) (*trust.Credentials, error)) (*trust.Credentials, error) {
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

// explainJoin returns the error with its exit code.
func explainJoin(cluster string, err error) error {
	err = fmt.Errorf("cannot join cluster %s: %w", cluster, err)
	switch {
	case errors.Is(err, join.ErrToken), errors.Is(err, join.ErrServer):
		err = fmt.Errorf("%w; create a new token with make-token on a host that has the admin role", err)
	case errors.Is(err, join.ErrCluster):
		err = fmt.Errorf("%w; check the cluster name (-c) and the address (-b)", err)
	}
	for _, refusal := range []error{join.ErrPassword, join.ErrNoPassword, join.ErrToken, join.ErrServer,
		join.ErrCluster, join.ErrWait, transport.ErrRefused, trust.ErrClock} {
		if errors.Is(err, refusal) {
			return cmdutil.Coded(cmdutil.ExitRefused, err)
		}
	}
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	if unreached := (*net.OpError)(nil); errors.As(err, &unreached) {
		text += " (check that mdsd is running and that -b is correct)"
	}
	return cmdutil.Coded(cmdutil.ExitUnreachable, errors.New(text))
}

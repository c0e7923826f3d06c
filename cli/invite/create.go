package invite

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/provision"
	"pstorage/internal/english"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
)

// DefaultValidity is how long a token for hosts can be used by default. It is short because such a
// token usually grants all roles, and is passed on a command line.
const DefaultValidity = time.Hour

// Invitation is a new token, as commands report it.
type Invitation struct {
	Token   string    `json:"token"`
	ID      string    `json:"id"`
	Command string    `json:"command"` // to run on a new host
	Expires time.Time `json:"expires"`

	valid    time.Duration
	needsKey bool
}

// Create creates a token with which any number of hosts can join until it expires. A single-use
// token would be lost if a host were killed before it saved its certificate.
func Create(ctx context.Context, env *cmdutil.Env, roles trust.Roles, valid time.Duration) (*Invitation, error) {
	t, err := describeCluster(ctx, env, env.Admin())
	if err != nil {
		return nil, err
	}
	secret, id, err := t.register(ctx, env, roles, valid)
	if err != nil {
		return nil, err
	}
	return t.invitation(secret, id, roles, valid, false)
}

// CreateWithoutKey is Create with all roles and the default validity, for a metadata server that
// acts through its own client. Such a server never reads the disk key, so the token carries none.
func CreateWithoutKey(ctx context.Context, env *cmdutil.Env, client *admin.Client) (*Invitation, error) {
	t, err := describeCluster(ctx, env, client)
	if err != nil {
		return nil, err
	}
	secret, id, err := client.CreateReusableToken(ctx, trust.Everything.String(), DefaultValidity)
	if err != nil {
		return nil, err
	}
	return t.invitation(secret, id, trust.Everything, DefaultValidity, provision.HasKey(env))
}

// NeedsKey reports whether the new hosts need a copy of the exported disk key.
func (i *Invitation) NeedsKey() bool { return i.needsKey }

// invitation completes a token that the cluster has registered. withheld says that this host has a
// disk key that the token lacks, without which a new host would silently not encrypt its disks.
func (t Token) invitation(secret, id string, roles trust.Roles, valid time.Duration, withheld bool) (_ *Invitation, err error) {
	if t.Join, err = join.ParseToken(secret); err != nil {
		return nil, err
	}
	t.Roles, t.Issued = roles, time.Now()
	i := &Invitation{Token: t.String(), ID: id, Expires: t.Issued.Add(valid).Truncate(time.Second), valid: valid}
	if i.Command = "pstorage join " + i.Token; roles.Any(trust.Chunks) {
		i.Command, i.needsKey = i.Command+" --disk DEVICE", withheld || t.Encrypted && t.DiskKey == nil
	}
	if i.needsKey {
		i.Command += " --disk-key FILE"
	}
	return i, nil
}

// register creates the join token. It adds this host's disk key if the new hosts can use it.
func (t *Token) register(ctx context.Context, env *cmdutil.Env, roles trust.Roles, valid time.Duration) (secret, id string, err error) {
	sharesKey := roles.Any(trust.Chunks) && roles.Any(trust.Admin) && provision.HasKey(env)
	if !sharesKey {
		return env.Admin().CreateReusableToken(ctx, roles.String(), valid)
	}
	source, err := provision.ShareKey(ctx, env)
	if err != nil {
		return "", "", err
	}
	var key []byte
	if t.DiskKey, key, err = wrap(source); err != nil {
		return "", "", err
	}
	return env.Admin().CreateWrappingToken(ctx, roles.String(), valid, key)
}

// Instructions tells the administrator how to use the token.
func (i *Invitation) Instructions() string {
	text := fmt.Sprintf("Run this command on each new host within %s:\n\n    %s\n\n", english.LongDuration(i.valid), i.Command)
	if i.needsKey {
		text += "FILE is a copy of the cluster's exported disk key.\n"
	}
	return text + fmt.Sprintf("Keep the token secret. To revoke it early, run \"pstorage revoke-token %s\".", i.ID)
}

// describeCluster returns a token that lacks its secret, roles and time.
func describeCluster(ctx context.Context, env *cmdutil.Env, client *admin.Client) (t Token, err error) {
	if err := env.NeedCluster(); err != nil {
		return t, err
	}
	closed, err := client.AuthRequired(ctx)
	if err != nil {
		return t, err
	}
	if !closed {
		return t, admin.Errorf(admin.Refused, `join needs a cluster that requires authentication; run "pstorage require-auth on" first`)
	}
	own, err := trust.NewFile(env.Layout(), slog.New(slog.DiscardHandler)).Credentials()
	if err != nil {
		return t, err
	}
	parameters, err := client.Parameters(ctx)
	if err != nil {
		return t, err
	}
	t = Token{Cluster: env.Cluster, ClusterID: own.Identity.Cluster, Encrypted: requiresEncryption(parameters)}
	servers, err := client.MetadataServers(ctx)
	for _, s := range servers {
		t.Servers = append(t.Servers, strings.TrimSuffix(s.Address, ":"+strconv.Itoa(discovery.DefaultPort)))
		if ip, err := networks.IPOf(s.Address); err == nil && t.MTU == 0 {
			t.MTU = MTUTowards(ip)
		}
	}
	return t, err
}

// MTUTowards returns the MTU of the interface on whose subnet an address lies. It returns 0 for a
// routed address, where MTUs may differ.
func MTUTowards(ip netip.Addr) uint16 {
	here, err := networks.Here()
	if err != nil {
		return 0
	}
	link, err := here.Link(ip)
	if err != nil {
		return 0
	}
	card, err := net.InterfaceByName(link.Interface)
	if err != nil {
		return 0
	}
	return uint16(min(card.MTU, math.MaxUint16))
}

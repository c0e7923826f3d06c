package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
)

// networksTime is how long a daemon waits at its start for the cluster to name its networks. Then
// it goes by what this host has kept.
const networksTime = time.Second

// NetFlags are the flags for the networks of a new or moved cluster.
func NetFlags(cmd *cobra.Command, t *networks.Texts) {
	cmd.Flags().StringVar(&t.Back, "net-back", "", "`CIDR` of the network between servers (parameter net.back)")
	cmd.Flags().StringVar(&t.Front, "net-front", "", "`[NAME=]CIDR` of the network to clients (parameter net.front)")
}

// ChangeNetworks applies those of these flags that were given, and reports whether there are any.
func ChangeNetworks(cmd *cobra.Command, given networks.Texts, t *networks.Texts) (changed bool) {
	if cmd.Flags().Changed("net-back") {
		t.Back, changed = given.Back, true
	}
	if cmd.Flags().Changed("net-front") {
		t.Front, changed = given.Front, true
	}
	return changed
}

// Networks are the cluster's networks, and this host's addresses.
type Networks struct {
	networks.Settings
	Texts networks.Texts
	host  networks.Host
}

// ParseNetworks adds this host's addresses to the settings.
func ParseNetworks(t networks.Texts) (n Networks, err error) {
	n.Texts = t
	if n.Settings, err = t.Parse(); err != nil {
		return n, cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	n.host, err = networks.Here()
	return n, err
}

// LoadNetworks returns the cluster's networks as they are now, or else as this host has heard of them
// last.
func LoadNetworks(ctx context.Context, env *cmdutil.Env) (Networks, error) {
	return LoadNetworksWithin(ctx, env, networksTime)
}

// LoadNetworksWithin is networks with a time for the answer. A command that makes a server waits longer
// than a daemon: it needs the cluster anyway, and the address that it chooses stays.
func LoadNetworksWithin(ctx context.Context, env *cmdutil.Env, wait time.Duration) (Networks, error) {
	kept, unknown := networks.Load(env.Layout().Networks())
	if unknown != nil && env.Cluster != "" { // it would use any network
		wait = env.Timeout
	}
	ctx, cancel := context.WithTimeout(ctx, max(wait, networksTime))
	defer cancel()
	now, err := env.AskNetworks(ctx, env)
	if err != nil {
		return ParseNetworks(kept)
	}
	_ = KeepNetworks(env, now) // users who may not write there need it less than daemons
	return ParseNetworks(now)
}

// AskNetworks implements app.askNetworks.
func AskNetworks(ctx context.Context, env *cmdutil.Env) (t networks.Texts, err error) {
	mds, err := env.Admin().Addresses()
	if err != nil {
		return t, err
	}
	prove := []client.Option{client.WithCluster(env.Cluster), client.WithNode(env.Layout())}
	c, err := client.New(mds, prove...)
	if err != nil {
		return t, err
	}
	defer c.Close()
	reply, err := c.Members(ctx, &metapb.MembersRequest{})
	if leader := reply.GetLeader(); leader != "" { // others may not have heard of a change yet
		if now, err := client.Ask(ctx, leader, prove...); err == nil {
			reply = now
		}
	}
	return networks.Texts{Back: reply.GetBack(), Front: reply.GetFront()}, err
}

// KeepNetworks keeps the settings for daemons that start while no metadata server answers.
func KeepNetworks(env *cmdutil.Env, t networks.Texts) error {
	if env.Cluster == "" {
		return nil
	}
	return t.Save(env.Layout().Networks())
}

// FollowNetworks keeps the cluster's networks for a daemon that runs.
type FollowNetworks struct {
	Env *cmdutil.Env
	Log *slog.Logger
	Now atomic.Pointer[Networks]
}

// Learn is for client.WithNetworks.
func (f *FollowNetworks) Learn(back, front string) {
	t := networks.Texts{Back: back, Front: front}
	if err := KeepNetworks(f.Env, t); err != nil {
		f.Log.Warn("the cluster's networks cannot be kept for the next start", "error", err)
	}
	if settings, err := t.Parse(); err == nil {
		f.Now.Store(&Networks{Settings: settings})
	}
}

// Allowed tells whether a portal may be served at an address.
func (f *FollowNetworks) Allowed(address string) error {
	if now := f.Now.Load(); now != nil {
		return now.checkFront(address)
	}
	return nil
}

// pathOf is a hint for a host that does not reach any metadata server: it may have no address in
// their network.
func pathOf(servers []string) string {
	host, err := networks.Here()
	if err != nil || len(servers) == 0 {
		return ""
	}
	for _, server := range servers {
		ip, err := networks.IPOf(discovery.ServerAddress(server))
		if err != nil || ip.IsLoopback() {
			return ""
		}
		if _, err := host.Link(ip); !errors.Is(err, networks.ErrNone) {
			return ""
		}
	}
	return fmt.Sprintf("; this host has no address in their network, the back network of the cluster: it has %v", host.Reachable())
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
)

// networksTime is how long a daemon waits at its start for the cluster to name its networks. Then
// it goes by what this host has kept.
const networksTime = time.Second

// netFlags are the flags for the networks of a new or moved cluster.
func netFlags(cmd *cobra.Command, t *networks.Texts) {
	cmd.Flags().StringVar(&t.Back, "net-back", "", "`CIDR` of the network between servers (parameter net.back)")
	cmd.Flags().StringVar(&t.Front, "net-front", "", "`[NAME=]CIDR` of the network to clients (parameter net.front)")
}

// changeNetworks applies those of these flags that were given, and reports whether there are any.
func changeNetworks(cmd *cobra.Command, given networks.Texts, t *networks.Texts) (changed bool) {
	if cmd.Flags().Changed("net-back") {
		t.Back, changed = given.Back, true
	}
	if cmd.Flags().Changed("net-front") {
		t.Front, changed = given.Front, true
	}
	return changed
}

// hostNetworks are the cluster's networks, and this host's addresses.
type hostNetworks struct {
	networks.Settings
	texts networks.Texts
	host  networks.Host
}

// parseNetworks adds this host's addresses to the settings.
func parseNetworks(t networks.Texts) (n hostNetworks, err error) {
	n.texts = t
	if n.Settings, err = t.Parse(); err != nil {
		return n, coded(exitUsage, err)
	}
	n.host, err = networks.Here()
	return n, err
}

// networks returns the cluster's networks as they are now, or else as this host has heard of them
// last.
func (a *app) networks(ctx context.Context) (hostNetworks, error) {
	return a.networksWithin(ctx, networksTime)
}

// networksWithin is networks with a time for the answer. A command that makes a server waits longer
// than a daemon: it needs the cluster anyway, and the address that it chooses stays.
func (a *app) networksWithin(ctx context.Context, wait time.Duration) (hostNetworks, error) {
	kept, unknown := networks.Load(a.layout().Networks())
	if unknown != nil && a.cluster != "" { // it would use any network
		wait = a.timeout
	}
	ctx, cancel := context.WithTimeout(ctx, max(wait, networksTime))
	defer cancel()
	now, err := a.askNetworks(ctx, a)
	if err != nil {
		return parseNetworks(kept)
	}
	_ = a.keepNetworks(now) // users who may not write there need it less than daemons
	return parseNetworks(now)
}

// askNetworks implements app.askNetworks.
func askNetworks(ctx context.Context, a *app) (t networks.Texts, err error) {
	mds, err := a.addresses()
	if err != nil {
		return t, err
	}
	prove := []client.Option{client.WithCluster(a.cluster), client.WithNode(a.layout())}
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

// keepNetworks keeps the settings for daemons that start while no metadata server answers.
func (a *app) keepNetworks(t networks.Texts) error {
	if a.cluster == "" {
		return nil
	}
	return t.Save(a.layout().Networks())
}

// followNetworks keeps the cluster's networks for a daemon that runs.
type followNetworks struct {
	app *app
	log *slog.Logger
	now atomic.Pointer[hostNetworks]
}

// learn is for client.WithNetworks.
func (f *followNetworks) learn(back, front string) {
	t := networks.Texts{Back: back, Front: front}
	if err := f.app.keepNetworks(t); err != nil {
		f.log.Warn("the cluster's networks cannot be kept for the next start", "error", err)
	}
	if settings, err := t.Parse(); err == nil {
		f.now.Store(&hostNetworks{Settings: settings})
	}
}

// allowed tells whether a portal may be served at an address.
func (f *followNetworks) allowed(address string) error {
	if now := f.now.Load(); now != nil {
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

package admin

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
)

// networksTimeout is how long a daemon waits at its start for the cluster to name its networks.
// Then it goes by what this host has kept.
const networksTimeout = time.Second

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
		return n, &Error{Invalid, err}
	}
	n.host, err = networks.Here()
	return n, err
}

// Networks returns the cluster's current networks, or else those that this host saved last. It
// waits for the metadata servers for the given time, and at least networksTimeout.
func (c *Client) Networks(ctx context.Context, wait time.Duration) (Networks, error) {
	saved, unknown := networks.Load(c.layout().Networks())
	if unknown != nil && c.config.Cluster != "" { // it would use any network
		wait = c.config.Timeout
	}
	ctx, cancel := context.WithTimeout(ctx, max(wait, networksTimeout))
	defer cancel()
	now, err := c.askNetworks(ctx)
	if err != nil {
		return ParseNetworks(saved)
	}
	_ = c.SaveNetworks(now) // users who may not write there need it less than daemons
	return ParseNetworks(now)
}

// askNetworks uses a connection of its own, since it must not report unreachable servers.
func (c *Client) askNetworks(ctx context.Context) (t networks.Texts, err error) {
	if c.config.Networks != nil {
		return c.config.Networks(), nil
	}
	mds, err := c.Addresses()
	if err != nil {
		return t, err
	}
	prove := []client.Option{client.WithCluster(c.config.Cluster), client.WithNode(c.layout())}
	meta, err := client.New(mds, prove...)
	if err != nil {
		return t, err
	}
	defer meta.Close()
	reply, err := meta.Members(ctx, &metapb.MembersRequest{})
	if leader := reply.GetLeader(); leader != "" { // others may not know of a change yet
		if now, err := client.Ask(ctx, leader, prove...); err == nil {
			reply = now
		}
	}
	return networks.Texts{Back: reply.GetBack(), Front: reply.GetFront()}, err
}

// SaveNetworks saves the settings for daemons that start while no metadata server answers.
func (c *Client) SaveNetworks(t networks.Texts) error {
	if c.config.Cluster == "" {
		return nil
	}
	return t.Save(c.layout().Networks())
}

// FollowNetworks tracks the cluster's networks for a daemon that runs.
type FollowNetworks struct {
	Client *Client
	Log    *slog.Logger
	Now    atomic.Pointer[Networks]
}

// Learn is for client.WithNetworks.
func (f *FollowNetworks) Learn(back, front string) {
	t := networks.Texts{Back: back, Front: front}
	if err := f.Client.SaveNetworks(t); err != nil {
		f.Log.Warn("the cluster's networks cannot be kept for the next start", "error", err)
	}
	if settings, err := t.Parse(); err == nil {
		f.Now.Store(&Networks{Settings: settings})
	}
}

// Allowed refuses an address at which no portal may be served.
func (f *FollowNetworks) Allowed(address string) error {
	if now := f.Now.Load(); now != nil {
		return now.checkFront(address)
	}
	return nil
}

package host

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/internal/retry"
	"pstorage/meta"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
)

const (
	// addressTimeout is how long a daemon that starts waits for an address that its host had. At
	// boot, addresses appear one after the other, and those of IPv6 are tentative at first.
	addressTimeout  = 5 * time.Second
	addressInterval = 100 * time.Millisecond
)

// Networks returns a cluster's networks with this host's choice of addresses. A host that has not
// stored a choice takes the address of its metadata server, or else of a chunk server.
func Networks(l discovery.Layout, t networks.Texts) (admin.Networks, error) {
	here, err := admin.HostNetworks(l, t)
	if err != nil || l.Cluster == "" {
		return here, err
	}
	all, _ := ReadServices(l) // without the list, the host chooses again
	for _, kind := range []string{"mds", "cs"} {
		for _, s := range all {
			if s.Kind == kind && !here.Chooser.HasChosen(here.Back) {
				here.Chooser.Adopt(s.address())
			}
		}
	}
	return here, nil
}

// layoutOf returns the files of a server's cluster, which the command line need not name.
func layoutOf(env *cmdutil.Env, dir, kind string) discovery.Layout {
	cluster, _ := ClusterOf(dir, kind) // a server without an identity does not start
	return discovery.Paths(env.Root(), cluster)
}

// address returns where a server listens; empty: its disk is not mounted.
func (s Service) address() string {
	if s.Kind == "mds" {
		address, _ := meta.AddressOf(s.Dir)
		return address
	}
	saved, _ := loadAddress(s.Dir)
	return saved.Address
}

// AskNetworks is Networks for the settings that the cluster has now, as in admin.Client.Networks.
func AskNetworks(ctx context.Context, env *cmdutil.Env, wait time.Duration) (admin.Networks, error) {
	here, err := env.Admin().Networks(ctx, wait)
	if err != nil {
		return here, err
	}
	return Networks(env.Layout(), here.Texts)
}

// KeepAddresses is Networks for a daemon that starts. It waits briefly for the host's addresses,
// and for the daemon's own one unless that is empty. Then it stores the host's choices.
func KeepAddresses(ctx context.Context, l discovery.Layout, t networks.Texts, own string, log *slog.Logger) (admin.Networks, error) {
	ctx, cancel := context.WithTimeout(ctx, addressTimeout)
	defer cancel()
	for {
		here, err := Networks(l, t)
		if err != nil {
			return here, err
		}
		lacks := here.Chooser.Lacks(here.Settings) || here.CheckBack(own) == nil && NotLocal(own)
		if lacks && retry.Sleep(ctx, addressInterval) == nil {
			continue
		}
		if err := here.Chooser.Keep(here.Settings); err != nil {
			log.Warn("the next start may choose other addresses", "error", err)
		}
		return here, nil
	}
}

// SelectAddress makes an address this host's choice for the cluster's own traffic.
func SelectAddress(l discovery.Layout, address string) error {
	return networks.Select(l.Addresses(), address)
}

// ForwardAddress returns the function that target.Volumes.Share takes. leader returns the address
// of a metadata server.
func ForwardAddress(l discovery.Layout, leader func() string) func() (netip.Addr, error) {
	return func() (netip.Addr, error) {
		t, _ := networks.Load(l.Networks()) // a cluster without the file has one network
		here, err := Networks(l, t)
		if err != nil {
			return netip.Addr{}, err
		}
		servers := []string{leader()}
		routed, err := here.Chooser.Towards(networks.Network{}, servers)
		if ip, none := here.Chooser.Towards(here.Back, servers); none == nil && !routed.IsLoopback() {
			return ip, nil
		}
		return routed, err // on loopback, or in a container outside the back network
	}
}

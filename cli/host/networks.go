package host

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
)

// NetFlags are the flags for the networks of a new or moved cluster.
func NetFlags(cmd *cobra.Command, t *networks.Texts) {
	cmd.Flags().StringVar(&t.Back, "net-back", "", "`CIDR` of the back network, which connects the servers (sets net.back)")
	cmd.Flags().StringVar(&t.Front, "net-front", "", "`[NAME=]CIDR` of the front network, which clients use (sets net.front)")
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

// keeps reports whether a daemon stays at the address that it had: that reaches no network, or is
// in the back network and still this host's.
func keeps(n admin.Networks, address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil || !n.Back.IsSet() || host == "localhost" || host == "unix" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && (ip.IsLoopback() || n.Back.Contains(ip) && !NotLocal(address))
}

// pathOf is a hint for a host that does not reach any metadata server: it may have no address in
// their network.
func pathOf(l discovery.Layout, servers []string) string {
	t, _ := networks.Load(l.Networks()) // a host that has not joined has none
	here, err := admin.HostNetworks(l, t)
	if err != nil || len(servers) == 0 {
		return ""
	}
	if _, err := here.Chooser.Back(here.Back); !errors.Is(err, networks.ErrNone) { // the servers may be behind a router
		return ""
	}
	host := here.Chooser.Host
	for _, server := range servers {
		ip, err := networks.IPOf(discovery.ServerAddress(server))
		if err != nil || ip.IsLoopback() {
			return ""
		}
		if _, err := host.Link(ip); !errors.Is(err, networks.ErrNone) {
			return ""
		}
	}
	return fmt.Sprintf("; this host has no address in the cluster's back network (its addresses are %v)", host.Reachable())
}

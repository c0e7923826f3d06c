package leader

import (
	"fmt"
	"net/netip"
	"slices"

	"pstorage/internal/catalog"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/networks"
)

// placed is an address at which a daemon is reached.
type placed struct {
	kind, object string // health.ChunkServer, ...
	address      string
	back         bool   // it belongs on the back network, else on a front network
	network      string // that it is in; empty: none
}

// usage is who is reached in which of the cluster's networks.
type usage struct {
	settings networks.Settings
	all      []placed
}

// networks finds out who is reached where. In a cluster without settings for networks, that is
// nobody.
func (l *Leader) networks(v *fsm.View) usage {
	u := usage{settings: config.Parse(v.Config()).Networks}
	if u.settings.Back.IsSet() {
		for _, m := range v.MetadataServers() {
			u.add(placed{kind: health.MetadataServer, object: fmt.Sprint(fsm.MemberNumber(m.Id)), address: m.Address, back: true})
		}
		for _, s := range v.Servers() {
			if !s.Dropped {
				u.add(placed{kind: health.ChunkServer, object: number(s.Id), address: s.Address, back: true})
			}
		}
	}
	if len(u.settings.Front) > 0 {
		for _, t := range v.Targets() {
			u.addTarget(t)
		}
	}
	return u
}

func (u *usage) addTarget(t *fsmpb.Target) {
	for _, p := range t.Portals {
		u.add(placed{kind: health.Target, object: t.Name, address: p.Address})
	}
}

// add finds the network of an address. Unix sockets and loopback are in none, and need none.
func (u *usage) add(p placed) {
	ip, err := networks.IPOf(p.address)
	if err != nil || ip.IsLoopback() {
		return
	}
	p.network = u.networkOf(ip, p.back)
	u.all = append(u.all, p)
}

func (u *usage) networkOf(ip netip.Addr, back bool) string {
	if back {
		return networks.Settings{Back: u.settings.Back}.Of(ip)
	}
	return networks.Settings{Front: u.settings.Front}.Of(ip)
}

// message returns each network with the addresses in it, and last those that are in none.
func (u usage) message() (out []*metapb.Network) {
	for _, n := range append([]networks.Network{u.settings.Back}, u.settings.Front...) {
		if !n.IsSet() {
			continue
		}
		m := &metapb.Network{Name: n.Name, Addresses: u.in(n.Name)}
		for _, p := range n.Prefixes {
			m.Prefixes = append(m.Prefixes, p.String())
		}
		out = append(out, m)
	}
	if outside := u.in(""); len(outside) > 0 {
		out = append(out, &metapb.Network{Addresses: outside})
	}
	return out
}

// in returns the addresses in a network, each once.
func (u usage) in(network string) (addresses []string) {
	for _, p := range u.all {
		if p.network == network && !slices.Contains(addresses, p.address) {
			addresses = append(addresses, p.address)
		}
	}
	return addresses
}

// keepsTargets refuses front networks without the addresses at which targets are served now.
func keepsTargets(v *fsm.View, text string) error {
	front, err := networks.ParseFront(text)
	if err != nil || len(front) == 0 {
		return nil // what it does not understand is refused elsewhere
	}
	u := usage{settings: networks.Settings{Front: front}}
	for _, t := range v.Targets() {
		if t.Enabled {
			u.addTarget(t)
		}
	}
	for _, p := range u.all {
		if p.network == "" {
			return fmt.Errorf("%s, a portal of target %s, %w", p.address, p.object, errCutOff)
		}
	}
	return nil
}

// outsideNetworks reports daemons that are reached outside the network that is for them, as those
// are that were started before it was set.
func (l *Leader) outsideNetworks(v *fsm.View, add func(health.Condition)) {
	for _, p := range l.networks(v).all {
		c := health.Condition{Code: catalog.OutsideNetwork, Kind: p.kind, Object: p.object}
		switch {
		case p.network != "":
			continue
		case p.back:
			c.What = "{has|have} an address outside the back network, so data may use the wrong network"
			c.Advice = "restart the daemon on a host with an address in net.back"
		default:
			c.What = "{has|have} a portal outside the front networks, which is not served"
			c.Advice = "assign another address (iscsi set -a), or add the portal's network to net.front"
		}
		add(c)
	}
}

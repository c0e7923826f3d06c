package ha

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/services/ha/decide"
)

const (
	// peersPerNetwork is how many other nodes a node is given to ask in each network.
	peersPerNetwork = 3
	// settleTime is how far apart nodes report the same change of a network, at most. No resource
	// moves for a change that is younger: so none does if a switch fails or returns for all nodes
	// at once.
	settleTime = time.Second
)

// prefixes parses ADDRESS/PREFIX, and leaves out what is something else.
func prefixes(texts []string) (out []netip.Prefix) {
	for _, text := range texts {
		if p, err := netip.ParsePrefix(text); err == nil {
			out = append(out, p)
		}
	}
	return out
}

// networks returns the node's own addresses on interfaces with a carrier, and those of them in
// whose network nobody answers it. s.mu is held.
func (x *session) networks() (up, isolated []netip.Prefix) {
	for _, l := range x.links.GetLinks() {
		if l.GetUp() {
			up, isolated = append(up, prefixes(l.GetNetworks())...), append(isolated, prefixes(l.GetIsolated())...)
		}
	}
	return up, isolated
}

// isUnplugged reports whether one of the node's addresses is on a bridge whose uplinks are down.
// s.mu is held.
func (x *session) isUnplugged(own netip.Prefix) bool {
	return slices.ContainsFunc(x.links.GetLinks(), func(l *hapb.Link) bool {
		return l.GetUnplugged() && slices.Contains(prefixes(l.GetIsolated()), own)
	})
}

// addressesOf returns the addresses that move with a resource.
func addressesOf(r *fsmpb.Resource) (out []netip.Addr) {
	for _, p := range r.GetSettings().GetParts() {
		if ip, err := fsm.PartAddress(p); p.Kind == fsm.AddressPart && err == nil {
			out = append(out, ip)
		}
	}
	return out
}

// member is a node in one network.
type member struct {
	node      string
	address   netip.Addr
	isolated  bool
	unplugged bool // the fault is known to be on its side
}

// frontNetworks returns the networks that resources have addresses in, each with the nodes that are
// there and not dead, in the order of their addresses. s.mu is held.
func (s *Service) frontNetworks() map[netip.Prefix][]member {
	all := map[netip.Prefix][]member{}
	for id, x := range s.sessions {
		if s.nodes[id] == nil || s.life(id) == decide.Dead {
			continue
		}
		up, isolated := x.networks()
		for _, own := range up {
			all[own.Masked()] = append(all[own.Masked()], member{id, own.Addr(), slices.Contains(isolated, own), x.isUnplugged(own)})
		}
	}
	used := s.fixedAddresses()
	for _, r := range s.resources {
		used = append(used, addressesOf(r)...)
	}
	for network, members := range all {
		if !slices.ContainsFunc(used, network.Contains) {
			delete(all, network)
		}
		slices.SortFunc(members, func(a, b member) int { return cmp.Or(a.address.Compare(b.address), cmp.Compare(a.node, b.node)) })
	}
	return all
}

// fixedAddresses returns the portals of the running targets that span hosts. s.mu is held.
func (s *Service) fixedAddresses() (all []netip.Addr) {
	for name, set := range s.targets {
		for _, addresses := range set.fixed {
			if !s.resources[name].GetSettings().GetStopped() {
				all = append(all, addresses...)
			}
		}
	}
	return all
}

// isRouted reports whether a network has a fixed portal of its only node, as with a subnet for each
// host.
func isRouted(members []member, fixed []netip.Addr) bool {
	return !slices.ContainsFunc(members, func(m member) bool { return m.node != members[0].node }) &&
		slices.ContainsFunc(members, func(m member) bool { return slices.Contains(fixed, m.address) })
}

// choosePeers returns whom each node is to ask: in each network, the nodes with the next addresses.
// The silence of an unplugged node says nothing about one that is not. s.mu is held.
func (s *Service) choosePeers() map[string][]string {
	peers, fixed := map[string][]string{}, s.fixedAddresses()
	for _, members := range s.frontNetworks() {
		routed := isRouted(members, fixed)
		for i, m := range members {
			if routed { // its own address stands for the routers
				peers[m.node] = append(peers[m.node], m.address.String())
			}
			for step, found := 1, 0; step < len(members) && found < peersPerNetwork; step++ {
				if other := members[(i+step)%len(members)]; other.node != m.node && (!other.unplugged || m.unplugged) {
					peers[m.node] = append(peers[m.node], other.address.String())
					found++
				}
			}
		}
	}
	for node, list := range peers {
		slices.Sort(list)
		peers[node] = slices.Compact(list)
	}
	return peers
}

// isolatedNodes reports the nodes that nobody answers in a network where others are answered, and
// the networks in which none is. s.mu is held.
func (s *Service) isolatedNodes(add func(health.Condition)) {
	reported, fixed := map[string]bool{}, s.fixedAddresses()
	for network, members := range s.frontNetworks() {
		works := isRouted(members, fixed) || slices.ContainsFunc(members, func(m member) bool { return !m.isolated })
		for _, m := range members {
			if m.unplugged && !reported[m.node] {
				reported[m.node] = true
				add(health.Condition{Code: catalog.HANodeIsolated, Kind: health.Host, Object: s.nameOf(m.node),
					What:   "{is|are} cut off from the network " + network.String() + ": the uplink of the bridge has no link",
					Advice: "check the cable and the switch port"})
			} else if !works && !m.unplugged { // the switch has failed, or it isolates its ports by design
				add(health.Condition{Code: catalog.HANetworkSilent, Kind: health.Host, Object: s.nameOf(m.node),
					What: "{gets|get} no response from other hosts in the network " + network.String() + ". Clients may be cut off too"})
			} else if m.isolated && !reported[m.node] {
				reported[m.node] = true
				add(health.Condition{Code: catalog.HANodeIsolated, Kind: health.Host, Object: s.nameOf(m.node),
					What: "{is|are} cut off from the network " + network.String() + ": no neighbor responds", Advice: "check the cable, the switch " +
						"port and its VLAN"})
			}
		}
	}
}

// unpluggedPortals reports the live nodes that have a fixed portal on an interface without a
// carrier. Their listeners do not notice that. s.mu is held.
func (s *Service) unpluggedPortals(add func(health.Condition)) {
	fixed := s.fixedAddresses()
	isPortal := func(own netip.Prefix) bool { return slices.Contains(fixed, own.Addr()) }
	for id, x := range s.sessions {
		for _, l := range x.links.GetLinks() {
			if !l.GetUp() && s.life(id) == decide.Alive && slices.ContainsFunc(prefixes(l.GetNetworks()), isPortal) {
				add(health.Condition{Code: catalog.HANodeIsolated, Kind: health.Host, Object: s.nameOf(id),
					What: "{has|have} an iSCSI portal on an interface without a link", Advice: "check the cable and the switch port"})
				break
			}
		}
	}
}

// addressConditions reports the floating addresses of an active resource that it is served without,
// or that another node has too, and whether no other node could take it over. It adds the standby
// nodes that lack one of its networks to unplugged. s.mu is held.
func (s *Service) addressConditions(r *fsmpb.Resource, live []decide.Node, unplugged map[string]netip.Addr, add func(health.Condition)) {
	if why := s.impairment(r); why != "" {
		add(health.Condition{Code: catalog.HAAddressDown, Kind: health.Resource, Object: r.Name,
			What: "{is|are} served on only some networks: " + why})
	}
	resource := s.describeResource(r, time.Now())
	resource.Addresses = slices.DeleteFunc(resource.Addresses, netip.Addr.IsLoopback)
	var lacking []netip.Addr
	hasStandby := false
	for _, n := range live {
		if n.ID == r.Node {
			continue
		}
		eligible := n.Refusal(&resource) == ""
		hasStandby = hasStandby || eligible && n.CanStart(&resource)
		for _, ip := range resource.Addresses {
			if slices.ContainsFunc(n.Networks, func(own netip.Prefix) bool { return own.Addr() == ip }) {
				add(health.Condition{Code: catalog.HAAddressConflict, Kind: health.Resource, Object: r.Name,
					What:   "{uses|use} the address " + ip.String() + ", which host " + n.Name + " also has",
					Advice: "remove the address from the network configuration of " + n.Name})
			}
			if !eligible || inNetworks(n.Networks, ip) {
				continue
			}
			lacking = append(lacking, ip)
			if first, known := unplugged[n.ID]; !known || ip.Less(first) { // the text must be stable
				unplugged[n.ID] = ip
			}
		}
	}
	if !hasStandby && len(lacking) > 0 {
		add(health.Condition{Code: catalog.HANoFailover, Kind: health.Resource, Object: r.Name,
			What: "cannot fail over, because no other host has a working interface in the network of " + slices.MinFunc(lacking, netip.Addr.Compare).String()})
	}
}

func inNetworks(networks []netip.Prefix, ip netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// unpluggedStandbys reports the nodes that could not take over an address. A node without an
// address in its network gets only a warning, because that may be intended. s.mu is held.
func (s *Service) unpluggedStandbys(unplugged map[string]netip.Addr, add func(health.Condition)) {
	for id, ip := range unplugged {
		c := health.Condition{Code: catalog.HANodeIsolated, Severity: health.Warning, Kind: health.Host, Object: s.nameOf(id),
			What:   "{has|have} no address in the network of " + ip.String() + ", and cannot take over addresses there",
			Advice: "check the host's link and address, or limit the resources to other hosts (shaman set --nodes)"}
		for _, l := range s.sessions[id].links.GetLinks() {
			if inNetworks(prefixes(l.GetNetworks()), ip) {
				c.Severity, c.Advice = health.Degraded, "check the cable and the switch port"
				c.What = "{has|have} no link to the network of " + ip.String() + ", and cannot take over addresses there"
			}
		}
		add(c)
	}
}

// liveNodes describes the nodes that are alive. s.mu is held.
func (s *Service) liveNodes() (all []decide.Node) {
	for id, n := range s.nodes {
		if s.sessions[id] != nil && s.life(id) == decide.Alive {
			all = append(all, s.describeNode(id, n))
		}
	}
	return all
}

package networks

import (
	"errors"
	"net/netip"
	"slices"
)

// Chooser chooses this host's addresses. A choice that the host has kept comes before all rules, as
// long as the host has that address.
type Chooser struct {
	Host Host

	usable []netip.Addr // also those that are deprecated, or whose interface is down
	file   string       // empty: choices are not kept
	kept   kept
}

// NewChooser reads this host's addresses, and the choices that it has kept in a file. With an empty
// name, nothing is kept.
func NewChooser(file string) (c Chooser, err error) {
	c.file, c.kept = file, loadKept(file)
	c.Host, c.usable, err = readAddresses()
	return c, err
}

// first returns the first of the kept addresses that the host has in a network, or in any if that
// is not set.
func (c Chooser) first(all []netip.Addr, n Network) (netip.Addr, bool) {
	for _, ip := range all {
		if slices.Contains(c.usable, ip) && (!n.IsSet() || n.Contains(ip)) {
			return ip, true
		}
	}
	return netip.Addr{}, false
}

// HasChosen reports whether the host has a kept address for the cluster's own traffic.
func (c Chooser) HasChosen(back Network) bool {
	_, ok := c.first(c.kept.Back, back)
	return ok
}

// Adopt counts the address of one of the host's servers as a choice, after those that are kept.
func (c *Chooser) Adopt(address string) {
	if ip, err := IPOf(address); err == nil && ip.IsGlobalUnicast() {
		c.kept.Back = append(slices.Clip(c.kept.Back), ip.Unmap())
	}
}

// Back returns the host's address in the back network.
func (c Chooser) Back(n Network) (netip.Addr, error) {
	if ip, ok := c.first(c.kept.Back, n); ok {
		return ip, nil
	}
	a, err := c.Host.Choose(n)
	return a.IP, err
}

// Front returns the host's address in a front network. Of several in one subnet, it takes the
// first, because the same clients reach them all.
func (c Chooser) Front(n Network) (netip.Addr, error) {
	if ip, ok := c.first(slices.Concat(c.kept.Front, c.kept.Back), n); ok {
		return ip, nil
	}
	in := c.Host.in(n)
	if len(in) > 0 && !slices.ContainsFunc(in, func(a Address) bool { return a.Subnet != in[0].Subnet }) {
		return in[0].IP, nil
	}
	a, err := c.Host.Choose(n)
	return a.IP, err
}

// Main returns the address of a new cluster's first host, if the cluster has no back network.
func (c Chooser) Main() (netip.Addr, error) { return c.Host.main(defaultInterfaces()) }

// Towards returns the address at which the other hosts of a cluster reach this one, given the
// HOST:PORT of its metadata servers. Without a back network, it is on loopback if they all are.
func (c Chooser) Towards(back Network, servers []string) (netip.Addr, error) {
	from, to := route(servers)
	return c.towards(back, from, to)
}

// towards is Towards for a connection between two addresses, which are invalid without a route.
func (c Chooser) towards(back Network, from, to netip.Addr) (netip.Addr, error) {
	if slices.Contains(c.usable, to) { // the kernel would send from the interface's first address
		from = to
	}
	from = c.Host.lasting(from)
	if back.IsSet() {
		ip, err := c.Back(back)
		if errors.Is(err, ErrSeveral) && back.Contains(from) {
			return from, nil
		}
		return ip, err
	}
	if ip, ok := c.first(c.kept.Back, back); ok && !from.IsLoopback() {
		return ip, nil
	}
	if !from.IsValid() {
		return from, refuse(ErrNone, "this host has no route to the metadata servers; it has %v", c.Host.Reachable())
	}
	return from, nil
}

// Lacks reports whether the host has chosen an address in one of the networks, and does not have it
// now.
func (c Chooser) Lacks(s Settings) bool {
	lacks := func(all []netip.Addr, n Network) bool {
		_, has := c.first(all, n)
		return !has && slices.ContainsFunc(all, n.Contains)
	}
	return lacks(c.kept.Back, s.Back) || slices.ContainsFunc(s.Front, func(n Network) bool { return lacks(c.kept.Front, n) })
}

// Keep stores the host's choice in each network in which it has one. Earlier choices keep their
// rank, so an address that was missing for a while is used again.
func (c Chooser) Keep(s Settings) error {
	var now kept
	if ip, err := c.Back(s.Back); err == nil {
		now.Back = append(now.Back, ip)
	}
	for _, n := range s.Front {
		if ip, err := c.Front(n); err == nil {
			now.Front = append(now.Front, ip)
		}
	}
	return updateKept(c.file, func(k kept) kept { return kept{merge(k.Back, now.Back), merge(k.Front, now.Front)} })
}

// Select stores an address, or HOST:PORT, as the first choice for the cluster's own traffic. It
// ignores one that other hosts cannot reach.
func Select(file, address string) error {
	ip, err := IPOf(address)
	if err != nil || !ip.IsGlobalUnicast() {
		return nil
	}
	return updateKept(file, func(k kept) kept { return kept{merge([]netip.Addr{ip.Unmap()}, k.Back), k.Front} })
}

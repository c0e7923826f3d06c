package address

import (
	"fmt"
	"net/netip"
	"strings"
)

// Place is an address with what an administrator has said about where it belongs.
type Place struct {
	IP        netip.Addr
	Subnet    netip.Prefix // the address's; not valid: that of the interface's own addresses
	Interface string       // empty: the one in whose subnet the address is
}

// ParsePlace parses ADDRESS[/PREFIX][%INTERFACE].
func ParsePlace(text string) (p Place, err error) {
	address, on, named := strings.Cut(text, "%")
	if named && on == "" {
		return Place{}, fmt.Errorf("address %q: missing interface name after %%", text)
	}
	p.Interface = on
	if strings.Contains(address, "/") {
		p.Subnet, err = netip.ParsePrefix(address)
		p.IP = p.Subnet.Addr()
	} else {
		p.IP, err = netip.ParseAddr(address)
	}
	switch {
	case err != nil:
		return Place{}, fmt.Errorf("address %q is not in the form ADDRESS[/PREFIX][%%INTERFACE]", text)
	case p.IP.IsUnspecified() || p.IP.IsMulticast() || p.IP.Is4In6():
		return Place{}, fmt.Errorf("address %q is not a valid host address", text)
	}
	return p, nil
}

func (p Place) String() string {
	text := p.IP.String()
	if p.Subnet.IsValid() {
		text = p.Subnet.String()
	}
	if p.Interface != "" {
		text += "%" + p.Interface
	}
	return text
}

// On returns the interface that the address belongs on: the one that is named, or the one in its
// subnet.
func (p Place) On(links []Link) (Link, error) {
	if p.Interface == "" {
		return Choose(links, p.IP)
	}
	for _, l := range links {
		switch {
		case l.Name != p.Interface:
		case !l.Up:
			return Link{}, fmt.Errorf("%s: %w: %s", p.IP, ErrNoLink, l.Name)
		default:
			return l, nil
		}
	}
	return Link{}, fmt.Errorf("%s: %w: %s", p.IP, ErrNoInterface, p.Interface)
}

// routeOn returns the subnet that needs a route of its own on an interface; not valid: none does.
func (p Place) routeOn(on Link) netip.Prefix {
	if _, has := on.prefix(p.IP); has || p.Subnet.IsSingleIP() {
		return netip.Prefix{}
	}
	return p.Subnet.Masked()
}

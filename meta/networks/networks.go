// Package networks knows what each of the cluster's networks is for, and which of a host's
// addresses is in which.
//
// The back network carries what metadata servers, chunk servers and front ends tell each other,
// with all data and their copies. Clients use volumes over front networks. A cluster without these
// settings has one network for everything.
//
// # DESIGN
//
// Invariants:
//   - A daemon listens at the host's own address in the network that the setting names, or at none.
//     If the host has no address there, or it is unclear which one to take, the choice fails and
//     says what the host has. Nothing falls back to another network.
//   - Only a Chooser chooses, and a choice that it has kept stands while the host has the address.
//   - A floating, temporary or tentative address is never chosen.
//
// The file here.go has all that the package asks the kernel. There are no goroutines. A lock on its
// directory guards the file of the choices.
package networks

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// Errors of this package.
var (
	ErrSyntax  = errors.New("not a network")
	ErrOutside = errors.New("outside the cluster's configured network")
	ErrNone    = errors.New("no address in the network")
	ErrSeveral = errors.New("several addresses in the network")
)

const (
	// All is the word for all front networks.
	All = "front"
	// maxPrefixes bounds a setting.
	maxPrefixes = 64
)

// Network is a network with one purpose. It may have several prefixes: of IPv4 and IPv6, or of
// racks that a router connects.
type Network struct {
	Name     string // "back", or a front network's name; without one, its prefix
	Prefixes []netip.Prefix
}

// Settings are the cluster's networks.
type Settings struct {
	Back  Network // no prefixes: there is one network for everything
	Front []Network
}

// nameOf matches the names of front networks.
var nameOf = regexp.MustCompile(`^[a-z][a-z0-9-]{0,31}$`)

// ParseBack reads a back network: CIDR[,CIDR...]; an empty text is none.
func ParseBack(text string) (Network, error) {
	back := Network{Name: "back"}
	for _, one := range split(text) {
		prefix, err := parsePrefix(one)
		if err == nil {
			err = apart(prefix, back.Prefixes)
		}
		if err != nil {
			return Network{}, err
		}
		back.Prefixes = append(back.Prefixes, prefix)
	}
	return back, few(back.Prefixes)
}

// ParseFront reads front networks: [NAME=]CIDR[,[NAME=]CIDR...]. Prefixes of the same name are one
// network.
func ParseFront(text string) (front []Network, err error) {
	var all []netip.Prefix
	for _, one := range split(text) {
		name, cidr, named := strings.Cut(one, "=")
		if !named {
			name, cidr = "", one
		} else if !nameOf.MatchString(name) || name == All || name == "back" {
			return nil, refuse(ErrSyntax, "invalid network name %q: use a letter followed by letters, digits and hyphens", name)
		}
		prefix, err := parsePrefix(cidr)
		if err == nil {
			err = apart(prefix, all)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, prefix)
		if !named {
			name = prefix.String()
		}
		if i := slices.IndexFunc(front, func(n Network) bool { return n.Name == name }); i >= 0 {
			front[i].Prefixes = append(front[i].Prefixes, prefix)
			continue
		}
		front = append(front, Network{name, []netip.Prefix{prefix}})
	}
	return front, few(all)
}

// Parse reads both settings.
func Parse(back, front string) (s Settings, err error) {
	if s.Back, err = ParseBack(back); err != nil {
		return Settings{}, err
	}
	if s.Front, err = ParseFront(front); err != nil {
		return Settings{}, err
	}
	return s, nil
}

func split(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
}

func few(all []netip.Prefix) error {
	if len(all) > maxPrefixes {
		return refuse(ErrSyntax, "%d prefixes exceed the maximum of %d", len(all), maxPrefixes)
	}
	return nil
}

// apart refuses a prefix that overlaps others, as it would not be clear which one an address is in.
func apart(prefix netip.Prefix, others []netip.Prefix) error {
	for _, other := range others {
		if other.Overlaps(prefix) {
			return refuse(ErrSyntax, "%s and %s overlap", other, prefix)
		}
	}
	return nil
}

func parsePrefix(text string) (netip.Prefix, error) {
	prefix, err := netip.ParsePrefix(text)
	switch {
	case err != nil:
		return prefix, refuse(ErrSyntax, "%q must be a CIDR prefix such as 10.30.100.0/24 or fd00:1::/64", text)
	case prefix.Masked() != prefix:
		return prefix, refuse(ErrSyntax, "%s is a host address; specify the network %s", text, prefix.Masked())
	case prefix.Bits() == 0:
		return prefix, refuse(ErrSyntax, "%s matches every address", text)
	case prefix.Addr().Is4In6():
		return prefix, refuse(ErrSyntax, "%s: write it as an IPv4 network", text)
	case prefix.Addr().IsLinkLocalUnicast() || prefix.Addr().IsMulticast():
		return prefix, refuse(ErrSyntax, "%s is not a routable unicast network", text)
	}
	return prefix, nil
}

// IsSet tells whether the cluster has such a network of its own.
func (n Network) IsSet() bool { return len(n.Prefixes) > 0 }

// Contains tells whether an address is in the network.
func (n Network) Contains(ip netip.Addr) bool {
	ip = ip.Unmap().WithZone("")
	return slices.ContainsFunc(n.Prefixes, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// String names the network for people: back network 10.30.100.0/24.
func (n Network) String() string {
	prefixes := make([]string, len(n.Prefixes))
	for i, p := range n.Prefixes {
		prefixes[i] = p.String()
	}
	list := strings.Join(prefixes, ", ")
	switch n.Name {
	case "back":
		return "back network " + list
	case list:
		return "front network " + list
	}
	return fmt.Sprintf("front network %s (%s)", n.Name, list)
}

// Named returns the front networks that a word stands for: a name, a prefix, or All.
func (s Settings) Named(word string) []Network {
	if word == All {
		return s.Front
	}
	for _, n := range s.Front {
		if n.Name == word {
			return []Network{n}
		}
	}
	return nil
}

// Of returns the name of the network that an address is in, empty if it is in none.
func (s Settings) Of(ip netip.Addr) string {
	for _, n := range append([]Network{s.Back}, s.Front...) {
		if n.Contains(ip) {
			return n.Name
		}
	}
	return ""
}

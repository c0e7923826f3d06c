package networks

import (
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func TestSettingsAreChecked(t *testing.T) {
	for _, text := range []string{"10.30.100.0", "10.30.100.1/24", "10.30.100.0/33", "0.0.0.0/0", "::/0", "fe80::/64", "224.0.0.0/8", "::ffff:10.0.0.0/104",
		"10.0.0.0/8,10.30.100.0/24", "lan=10.0.0.0/8", "eth0"} {
		if _, err := ParseBack(text); !errors.Is(err, ErrSyntax) {
			t.Errorf("back %q: %v, want ErrSyntax", text, err)
		}
	}
	for _, text := range []string{"=10.0.0.0/8", "front=10.0.0.0/8", "back=10.0.0.0/8", "LAN=10.0.0.0/8", "1=10.0.0.0/8", "lan=", "a=10.0.0.0/8,b=10.1.0.0/16"} {
		if _, err := ParseFront(text); !errors.Is(err, ErrSyntax) {
			t.Errorf("front %q: %v, want ErrSyntax", text, err)
		}
	}
	s, err := Parse("10.30.100.0/24, fd00::/64", "lan=10.40.0.0/16,10.50.0.0/16,lan=fd00:1::/64")
	if err != nil || len(s.Back.Prefixes) != 2 || len(s.Front) != 2 || s.Front[0].Name != "lan" ||
		len(s.Front[0].Prefixes) != 2 || s.Front[1].Name != "10.50.0.0/16" {
		t.Fatalf("%+v, %v", s, err)
	}
	for address, want := range map[string]string{"10.30.100.7": "back", "10.40.1.1": "lan",
		"fd00:1::7": "lan", "10.50.1.1": "10.50.0.0/16", "192.0.2.1": "", "::ffff:10.40.1.1": "lan"} {
		if got := s.Of(netip.MustParseAddr(address)); got != want {
			t.Errorf("%s is in %q, want %q", address, got, want)
		}
	}
	for word, want := range map[string]int{"lan": 1, "10.50.0.0/16": 1, All: 2, "back": 0, "san": 0} {
		if got := s.Named(word); len(got) != want {
			t.Errorf("%s: %v", word, got)
		}
	}
	if none, err := Parse("", ""); err != nil || none.Back.IsSet() || len(none.Front) > 0 {
		t.Errorf("without settings: %+v, %v", none, err)
	}
}

// host reads addresses like "10.0.0.5/24@eth0".
func host(texts ...string) (h Host) {
	for _, text := range texts {
		address, link, _ := strings.Cut(text, "@")
		p := netip.MustParsePrefix(address)
		h = append(h, Address{p.Addr(), p.Masked(), link})
	}
	return h
}

func TestTheHostsOwnAddressIsChosen(t *testing.T) {
	two := host("127.0.0.1/8@lo", "10.30.100.5/24@eth0", "192.168.1.5/24@eth1", "fe80::5/64@eth0")
	for name, c := range map[string]struct {
		have      Host
		network   string
		want, has string // the address, or what the error says
	}{
		"one":                        {two, "10.30.100.0/24", "10.30.100.5", ""},
		"none":                       {two, "10.30.200.0/24", "", "it has 10.30.100.5 on eth0, 192.168.1.5 on eth1"},
		"nothing but loopback":       {host("127.0.0.1/8@lo"), "10.30.200.0/24", "", "only loopback addresses"},
		"several":                    {host("10.1.0.5/24@eth0", "10.2.0.5/24@eth1"), "10.0.0.0/8", "", "10.1.0.5 on eth0, 10.2.0.5 on eth1"},
		"several on one interface":   {host("10.1.0.5/24@eth0", "10.1.0.6/24@eth0"), "10.1.0.0/24", "", "10.1.0.5 on eth0, 10.1.0.6 on eth0"},
		"an old network and a new":   {host("10.1.0.5/24@eth0", "10.2.0.5/24@eth0"), "10.1.0.0/24,10.2.0.0/24", "", "10.1.0.5 on eth0, 10.2.0.5 on eth0"},
		"one of several racks":       {host("10.2.0.5/24@eth0"), "10.1.0.0/24,10.2.0.0/24", "10.2.0.5", ""},
		"an address that floats":     {host("10.1.0.5/24@eth0", "10.1.0.99/32@eth0"), "10.1.0.0/24", "10.1.0.5", ""},
		"a host route's own address": {host("10.1.0.5/32@eth0"), "10.1.0.0/24", "10.1.0.5", ""},
		"the first family":           {host("10.1.0.5/24@eth0", "fd00::5/64@eth0"), "fd00::/64,10.1.0.0/24", "fd00::5", ""},
		"the only family":            {host("10.1.0.5/24@eth0"), "fd00::/64,10.1.0.0/24", "10.1.0.5", ""},
		"loopback as a network":      {two, "127.0.0.0/8", "127.0.0.1", ""},
	} {
		n, err := ParseBack(c.network)
		if err != nil {
			t.Fatal(name, err)
		}
		got, err := c.have.Choose(n)
		if c.want != "" && (err != nil || got.IP.String() != c.want) {
			t.Errorf("%s: %v, %v, want %s", name, got, err, c.want)
		}
		if c.want == "" && (!errors.Is(err, ErrNone) && !errors.Is(err, ErrSeveral) ||
			!strings.Contains(err.Error(), c.has) || !strings.Contains(err.Error(), "back network")) {
			t.Errorf("%s: %v, want %q", name, err, c.has)
		}
	}
}

// Whatever a host has: what is chosen is its own and in the network, the order in which the system
// lists addresses changes nothing, and addresses elsewhere neither.
func TestTheChoiceNeverLeavesTheNetwork(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 1))
		any4 := func(bits int) netip.Prefix {
			return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(r.IntN(3)), 0, byte(1 + r.IntN(4))}), bits)
		}
		var have Host
		for range r.IntN(5) {
			p := any4([]int{24, 24, 16, 32}[r.IntN(4)])
			have = append(have, Address{p.Addr(), p.Masked(), []string{"eth0", "eth1"}[r.IntN(2)]})
		}
		n := Network{"back", []netip.Prefix{any4(24).Masked()}}
		got, err := have.Choose(n)
		if err == nil && (!n.Contains(got.IP) || !slices.Contains(have, got)) {
			t.Fatalf("seed %d: %v of %v in %v", seed, got, have, n)
		}
		if in := slices.DeleteFunc(slices.Clone(have), func(a Address) bool { return !n.Contains(a.IP) }); err != nil && len(in) == 1 {
			t.Fatalf("seed %d: %v, although there is just %v", seed, err, in)
		}
		more := append(slices.Clone(have), host("192.168.0.1/24@eth2", "fd00::1/64@eth0")...)
		r.Shuffle(len(more), func(i, j int) { more[i], more[j] = more[j], more[i] })
		if again, otherwise := more.Choose(n); again != got || (otherwise == nil) != (err == nil) {
			t.Fatalf("seed %d: %v, %v, before %v, %v", seed, again, otherwise, got, err)
		}
	}
}

func TestAMovingAddressBelongsWhereItsNeighboursAre(t *testing.T) {
	h := host("10.1.0.5/24@eth0", "10.1.0.99/32@eth0", "10.2.0.5/24@eth1", "10.2.0.6/24@eth1", "10.3.0.5/24@eth2", "10.3.0.6/24@eth3", "fd00::5/64@eth1")
	for address, want := range map[string]string{"10.1.0.100": "eth0", "10.1.0.99": "eth0",
		"10.2.0.100": "eth1", "fd00::99": "eth1", "10.3.0.100": "", "10.4.0.1": ""} {
		if got, err := h.Link(netip.MustParseAddr(address)); got.Interface != want || (err == nil) != (want != "") {
			t.Errorf("%s: %v, %v, want %q", address, got, err, want)
		}
	}
}

func TestAddressesOutsideAreRefused(t *testing.T) {
	n, _ := ParseBack("10.1.0.0/24,fd00::/64")
	for address, want := range map[string]error{"10.1.0.5": nil, "fd00::5": nil, "127.0.0.1": nil,
		"::1": nil, "10.2.0.5": ErrOutside, "0.0.0.0": ErrOutside, "::": ErrOutside} {
		if err := n.Check(netip.MustParseAddr(address)); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", address, err, want)
		}
	}
	if err := (Network{Name: "back"}).Check(netip.MustParseAddr("10.2.0.5")); err != nil {
		t.Errorf("without a setting: %v", err)
	}
}

func TestThisHostHasLoopback(t *testing.T) {
	h, err := Here()
	if err != nil || !slices.ContainsFunc(h, func(a Address) bool { return a.IP.IsLoopback() && a.Interface == "lo" }) {
		t.Errorf("%+v, %v", h, err)
	}

}

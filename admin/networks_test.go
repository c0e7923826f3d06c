package admin

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"pstorage/meta/networks"
)

// hostIn returns a host with two cards, in a cluster with these networks.
func hostIn(t *testing.T, back, front string) Networks {
	t.Helper()
	n, err := ParseNetworks(networks.Texts{Back: back, Front: front})
	if err != nil {
		t.Fatal(err)
	}
	n.Chooser = networks.Chooser{}
	for _, text := range []string{"10.1.0.5/24", "192.168.10.5/24", "fd00:2::5/64"} {
		p := netip.MustParsePrefix(text)
		n.Chooser.Host = append(n.Chooser.Host, networks.Address{IP: p.Addr(), Subnet: p.Masked(), Interface: "eth0"})
	}
	return n
}

func TestFrontEndsAreOnFrontNetworks(t *testing.T) {
	n := hostIn(t, "10.1.0.0/24", "lan=192.168.10.0/24,fd00:2::/64")
	for entries, want := range map[string]string{
		"front":                       "192.168.10.5:3260 [fd00:2::5]:3260",
		"lan":                         "192.168.10.5:3260",
		"lan:3261":                    "192.168.10.5:3261",
		"fd00:2::/64":                 "[fd00:2::5]:3260",
		"127.0.0.1:3260 lan:1":        "127.0.0.1:3260 192.168.10.5:1",
		"unix:/run/x [fd00:2::6]:80":  "unix:/run/x [fd00:2::6]:80",
		"localhost:3260 [::1]:3260":   "localhost:3260 [::1]:3260",
		"10.1.0.5:3260":               "10.1.0.5 is not in the front network lan, fd00:2::/64",
		":3260":                       ":: is not in",
		"0.0.0.0:3260":                "0.0.0.0 is not in",
		"somewhere.example.org:32600": "not an IP address",
	} {
		got, err := n.OnFront(strings.Fields(entries), iscsiPort)
		if err != nil && (CodeOf(err) != Invalid || !strings.Contains(err.Error(), want)) || err == nil && strings.Join(got, " ") != want {
			t.Errorf("%s: %v, %v, want %s", entries, got, err, want)
		}
	}
	if _, err := hostIn(t, "", "").OnFront([]string{"front"}, 1); err == nil || !strings.Contains(err.Error(), "set-config net.front=CIDR") {
		t.Errorf("without a front network: %v", err)
	}
	if got, err := hostIn(t, "", "").OnFront([]string{"0.0.0.0:80"}, 1); err != nil || len(got) != 1 {
		t.Errorf("without networks: %v, %v", got, err)
	}
}

func TestPortalsAreNamedByTheirNetwork(t *testing.T) {
	n := hostIn(t, "10.1.0.0/24", "lan=192.168.10.0/24,fd00:2::/64")
	for given, want := range map[string]string{"front": "192.168.10.5 fd00:2::5", "lan": "192.168.10.5",
		"lan:3261": "192.168.10.5:3261", "192.168.10.7": "192.168.10.7", "[fd00:2::9]:99": "[fd00:2::9]:99"} {
		portals, err := n.portals([]string{given + ",2"})
		if err != nil {
			t.Errorf("%s: %v", given, err)
		}
		var got []string
		for _, p := range portals {
			if got = append(got, p.Address); p.Group != 2 {
				t.Errorf("%s: group %d", given, p.Group)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %v, want %s", given, got, want)
		}
	}
	if _, err := n.portals([]string{"10.1.0.5"}); CodeOf(err) != Invalid {
		t.Errorf("on the back network: %v", err)
	}
}

func TestServersAreOnTheBackNetwork(t *testing.T) {
	n := hostIn(t, "10.1.0.0/24", "")
	if at, err := n.OnBack("2510"); err != nil || at != "10.1.0.5:2510" {
		t.Errorf("%s, %v", at, err)
	}
	if err := n.CheckBack("192.168.10.5:0"); CodeOf(err) != Invalid || !errors.Is(err, networks.ErrOutside) {
		t.Errorf("outside: %v", err)
	}
	both := hostIn(t, "10.1.0.0/24,192.168.10.0/24", "")
	if _, err := both.OnBack("0"); CodeOf(err) != Invalid || !strings.Contains(err.Error(), "select one with -a") {
		t.Errorf("several: %v", err)
	}
	if err := hostIn(t, "10.9.0.0/24", "").needBack(); CodeOf(err) != Invalid {
		t.Errorf("a front end without the back network: %v", err)
	}
}

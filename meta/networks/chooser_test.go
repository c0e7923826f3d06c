package networks

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"pstorage/itest/harness/hosts"
)

// chooser returns what a daemon would have that starts on a host with these addresses.
func chooser(file string, addresses ...string) Chooser {
	c := Chooser{Host: host(addresses...), file: file, kept: loadKept(file)}
	for _, a := range c.Host {
		c.usable = append(c.usable, a.IP)
	}
	return c
}

func settings(t *testing.T, back, front string) Settings {
	t.Helper()
	s, err := Parse(back, front)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestAChoiceStandsWhileTheHostHasTheAddress(t *testing.T) {
	file, s := filepath.Join(t.TempDir(), "lib", "addresses.json"), settings(t, "10.1.0.0/24", "10.2.0.0/24")
	for _, step := range []struct {
		name, has, want string
		lacks           bool
	}{
		{"the first start", "10.1.0.5/24@a 10.2.0.5/24@b", "10.1.0.5 10.2.0.5", false},
		{"more addresses", "10.1.0.5/24@a 10.1.0.2/24@a 10.2.0.5/24@b 10.2.0.2/24@c", "10.1.0.5 10.2.0.5", false},
		{"another order", "10.2.0.2/24@b 10.1.0.2/24@a 10.2.0.5/24@b 10.1.0.5/24@a", "10.1.0.5 10.2.0.5", false},
		{"without the chosen ones", "10.1.0.2/24@a 10.2.0.2/24@b", "10.1.0.2 10.2.0.2", true},
		{"still without them", "10.1.0.3/24@a 10.1.0.2/24@a 10.2.0.3/24@b 10.2.0.2/24@b", "10.1.0.2 10.2.0.2", false},
		{"with them again", "10.1.0.2/24@a 10.1.0.5/24@a 10.2.0.2/24@b 10.2.0.5/24@b", "10.1.0.5 10.2.0.5", false},
	} {
		c := chooser(file, strings.Fields(step.has)...)
		back, errBack := c.Back(s.Back)
		front, errFront := c.Front(s.Front[0])
		if err := errors.Join(errBack, errFront, c.Keep(s)); err != nil || fmt.Sprint(back, front) != step.want || c.Lacks(s) != step.lacks {
			t.Errorf("%s: %v and %v, lacks: %v, %v; want %s", step.name, back, front, c.Lacks(s), err, step.want)
		}
	}
	const format = `{"back":["10.1.0.5","10.1.0.2"],"front":["10.2.0.5","10.2.0.2"]}` + "\n"
	if got, err := os.ReadFile(file); string(got) != format {
		t.Errorf("the file has %q, %v", got, err)
	}
	both := []string{"10.1.0.5/24@a", "10.1.0.2/24@a"}
	if err := errors.Join(Select(file, "10.1.0.2:2510"), Select(file, "127.0.0.1:2510"), Select(file, "unix:/run/x")); err != nil {
		t.Fatal(err)
	}
	if ip, err := chooser(file, both...).Back(s.Back); ip.String() != "10.1.0.2" {
		t.Errorf("after a selection: %v, %v", ip, err)
	}
	if err := os.WriteFile(file, []byte(`{"back":["10.1.`), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := chooser(file, both...).Back(s.Back); !errors.Is(err, ErrSeveral) {
		t.Errorf("with a damaged file: %v", err)
	}
}

func TestDaemonsThatStartTogetherKeepAllChoices(t *testing.T) {
	file := filepath.Join(t.TempDir(), "addresses.json")
	var all sync.WaitGroup
	for i := range 4 {
		s := settings(t, "", fmt.Sprintf("10.%d.0.0/24", i))
		all.Go(func() {
			if err := chooser(file, fmt.Sprintf("10.%d.0.5/24@a", i)).Keep(s); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if got := loadKept(file); len(got.Front) != 4 {
		t.Errorf("kept %v", got)
	}
}

func TestAHostChoosesWhereOthersReachIt(t *testing.T) {
	for name, c := range map[string]struct{ has, adopted, back, from, to, want string }{
		"the route's source":       {"10.1.0.5/24@a 10.1.0.6/24@a", "", "", "10.1.0.6", "10.1.0.1", "10.1.0.6"},
		"that of a server":         {"10.1.0.5/24@a 10.1.0.6/24@a", "10.1.0.6:0", "", "10.1.0.5", "10.1.0.1", "10.1.0.6"},
		"not that of another host": {"10.1.0.5/24@a", "10.1.0.6:0", "", "10.1.0.5", "10.1.0.1", "10.1.0.5"},
		"beside a server":          {"10.1.0.5/24@a 10.1.0.6/24@a", "", "", "10.1.0.5", "10.1.0.6", "10.1.0.6"},
		"servers on loopback":      {"10.1.0.5/24@a", "10.1.0.5:0", "", "127.0.0.1", "127.0.0.1", "127.0.0.1"},
		"a temporary source":       {"fd00::5/64@a", "", "", "fd00::abcd", "fd00::1", "fd00::5"},
		"a floating source":        {"10.1.0.5/24@a 10.1.0.99/32@a", "", "", "10.1.0.99", "10.1.0.1", "10.1.0.5"},
		"a routed fabric":          {"10.9.0.5/32@lo 10.1.5.1/31@a", "", "10.9.0.0/24", "10.1.5.1", "10.9.0.1", "10.9.0.5"},
		"direct cables":            {"10.1.0.5/24@a 10.1.0.5/24@b", "", "10.1.0.0/24", "", "", "10.1.0.5"},
		"several in the network":   {"10.1.0.5/24@a 10.1.0.6/24@b", "", "10.1.0.0/24", "10.1.0.6", "10.1.0.1", "10.1.0.6"},
		"several, and no route":    {"10.1.0.5/24@a 10.1.0.6/24@b", "", "10.1.0.0/24", "", "", ""},
		"a new back network":       {"10.1.0.5/24@a 10.2.0.5/24@a", "10.1.0.5:0", "10.2.0.0/24", "10.1.0.5", "10.1.0.1", "10.2.0.5"},
		"outside the back network": {"10.1.0.5/24@a", "10.1.0.5:0", "10.2.0.0/24", "10.1.0.5", "10.2.0.1", ""},
		"no route":                 {"10.1.0.5/24@a", "", "", "", "", ""},
	} {
		here := chooser("", strings.Fields(c.has)...)
		here.Adopt(c.adopted)
		from, _ := netip.ParseAddr(c.from)
		to, _ := netip.ParseAddr(c.to)
		got, err := here.towards(settings(t, c.back, "").Back, from, to)
		if (err == nil) != (c.want != "") || err == nil && got.String() != c.want {
			t.Errorf("%s: %v, %v; want %q", name, got, err, c.want)
		}
	}
}

func TestAFrontAddressIsChosenOnlyWithinOneSubnet(t *testing.T) {
	front := settings(t, "", "10.0.0.0/8").Front[0]
	if ip, err := chooser("", "10.1.0.6/24@a", "10.1.0.5/24@b").Front(front); ip.String() != "10.1.0.6" {
		t.Errorf("one subnet: %v, %v", ip, err)
	}
	if ip, err := chooser("", "10.1.0.5/24@a", "10.2.0.5/24@b").Front(front); !errors.Is(err, ErrSeveral) {
		t.Errorf("two subnets: %v, %v", ip, err)
	}
}

func TestTheMainAddressIsThatOfTheDefaultRoute(t *testing.T) {
	all := host("172.17.0.1/16@docker0", "fd00::1/64@eth0", "10.0.0.1/24@eth0", "10.0.0.99/32@eth0")
	if got, err := all.main([]string{"eth0"}); got.String() != "10.0.0.1" {
		t.Errorf("%s, %v", got, err)
	}
	if got, err := all.main(nil); !errors.Is(err, ErrSeveral) {
		t.Errorf("without a route: %s, %v", got, err)
	}
	if got, err := host("127.0.0.1/8@lo", "fe80::1/64@eth0").main(nil); !errors.Is(err, ErrNone) {
		t.Errorf("without an address: %s, %v", got, err)
	}
}

// The host has IPv6 only, but for a bridge of libvirt.
func TestAddressesThatDoNotLastAreNotChosen(t *testing.T) {
	n, err := hosts.IPv6.New(1)
	hosts.Require(t, err)
	defer n.Close()
	h := n.Host(0)
	line := append(h.Enter(), "sh", "-ec", `ip link add virbr0 up type bridge; ip addr add 192.168.122.1/24 dev virbr0
		ip addr add 192.168.5.9/32 dev eth0 valid_lft 600 preferred_lft 0
		ip addr add fd77::8/64 dev eth0 nodad preferred_lft 0
		echo 1000 >/proc/sys/net/ipv6/conf/eth0/dad_transmits; ip addr add fd77::9/64 dev eth0`)
	if out, err := exec.Command(line[0], line[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	hosts.Require(t, h.Do(func() error {
		c, err := NewChooser("")
		main, errMain := c.Main()
		towards, errTowards := c.Towards(Network{}, []string{"[fd77::100]:2511"})
		if main.String() != h.Address() || towards != main {
			t.Errorf("chose %v and %v of %v", main, towards, c.Host)
		}
		c.Adopt("fd77::9")
		c.Adopt("fd77::8")
		if ip, err := c.Back(settings(t, "fd77::/64", "").Back); ip.String() != "fd77::8" {
			t.Errorf("a choice that has become deprecated gave way to %v, %v", ip, err)
		}
		return errors.Join(err, errMain, errTowards)
	}))
}

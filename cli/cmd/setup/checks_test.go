package setup

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/networks"
)

func TestClocksAreComparedDespiteASlowReply(t *testing.T) {
	sent := time.Unix(1000, 0)
	for remote, want := range map[int64]string{1000: "<nil>", 991: "<nil>", 1039: "<nil>", 940: "ahead of", 1090: "behind"} {
		if err := compareClocks(sent, time.Unix(remote, 0), sent.Add(30*time.Second)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("remote time %d: %v, want %s", remote, err, want)
		}
	}
}

func TestAPathThatDropsLargePacketsIsFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for limit, passes := range map[int]bool{9000: false, 1 << 16: true} {
			here, there := net.Pipe()
			go func() { // the server reacts only to a complete message
				if n, _ := there.Read(make([]byte, 1<<16)); n <= limit {
					there.Close()
				}
			}()
			if err := checkLargePackets(t.Context(), here, probeTimeout); (err == nil) != passes {
				t.Errorf("limit %d: %v", limit, err)
			}
		}
	})
}

func TestTheMainAddressIsThatOfTheDefaultRoute(t *testing.T) {
	on := func(card, ip string) networks.Address {
		address := netip.MustParseAddr(ip)
		return networks.Address{IP: address, Subnet: netip.PrefixFrom(address, 24), Interface: card}
	}
	all := networks.Host{on("docker0", "172.17.0.1"), on("eth0", "fd00::1"), on("eth0", "10.0.0.1")}
	const routes = "docker0 000011AC 00000000 0001 0 0 0 0000FFFF 0 0 0\neth0 00000000 FE00000A 0003 0 0 0 00000000 0 0 0\n"
	if got, err := mainAddress(all, routes); got != "10.0.0.1" {
		t.Errorf("%s, %v", got, err)
	}
	for _, unclear := range []networks.Host{all, nil} {
		if got, err := mainAddress(unclear, ""); err == nil || !strings.Contains(err.Error(), "-a") {
			t.Errorf("%v: %s, %v", unclear, got, err)
		}
	}
}

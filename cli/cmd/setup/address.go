package setup

import (
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
)

// firstAddress returns the address of a new cluster's metadata server: the given one, or this
// host's address in the back network, or its main address.
func firstAddress(given string, t networks.Texts) (string, error) {
	here, err := admin.ParseNetworks(t)
	if err != nil {
		return "", err
	}
	if given == "" && here.Back.IsSet() {
		return here.OnBack(strconv.Itoa(discovery.DefaultPort))
	}
	if given == "" {
		all, err := networks.Here()
		if err != nil {
			return "", err
		}
		routes, _ := os.ReadFile("/proc/net/route") // without it, the host must have only one address
		if given, err = mainAddress(all.Reachable(), string(routes)); err != nil {
			return "", err
		}
	}
	address, err := ownAddress(given)
	if err != nil {
		return "", err
	}
	return address, here.CheckBack(address)
}

// ownAddress returns HOST[:PORT] with a port, if other hosts could be told to use it.
func ownAddress(given string) (string, error) {
	address, err := host.OwnAddress(given, discovery.DefaultPort)
	if err != nil {
		return "", err
	}
	name, _, _ := net.SplitHostPort(address)
	if net.ParseIP(name).IsUnspecified() || host.NotLocal(address) {
		return "", cmdutil.Usagef("%s is not an address of this host; specify one with -a", name)
	}
	return address, nil
}

// mainAddress returns the host's only address. It prefers the interface of the default route, and
// then IPv4. routes is the text of /proc/net/route.
func mainAddress(all networks.Host, routes string) (string, error) {
	var defaults []string
	for line := range strings.Lines(routes) {
		if f := strings.Fields(line); len(f) > 7 && f[1] == "00000000" && f[7] == "00000000" {
			defaults = append(defaults, f[0])
		}
	}
	candidates := prefer(all, func(a networks.Address) bool { return slices.Contains(defaults, a.Interface) })
	candidates = prefer(candidates, func(a networks.Address) bool { return a.IP.Is4() })
	switch len(candidates) {
	case 0:
		return "", cmdutil.Usagef("this host has no network address; configure one, or use -a 127.0.0.1 for a test")
	case 1:
		return candidates[0].IP.String(), nil
	}
	return "", cmdutil.Usagef("this host has several addresses (%v); select the one for cluster traffic with -a", all)
}

// prefer returns the addresses that match, or all of them if none does.
func prefer(all networks.Host, match func(networks.Address) bool) networks.Host {
	if some := slices.DeleteFunc(slices.Clone(all), func(a networks.Address) bool { return !match(a) }); len(some) > 0 {
		return some
	}
	return all
}

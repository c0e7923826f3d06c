package host

import (
	"context"
	"net"
	"regexp"
	"slices"
	"strconv"
	"time"

	"pstorage/cli/cmdutil"
)

const resolveTimeout = 10 * time.Second

var (
	hostName = regexp.MustCompile(`^[\w.-]*[a-zA-Z][\w.-]*$`)
	// debianHostAddress is what Debian's /etc/hosts gives the host's own name.
	debianHostAddress = net.IPv4(127, 0, 1, 1)
)

// OwnAddress turns HOST[:PORT] into IP:PORT. Servers store addresses, so that the cluster starts
// without DNS. Of a name's addresses, it takes one of this host, preferably IPv4.
func OwnAddress(given string, port int) (string, error) {
	return resolveOwn(given, port, func(name string) ([]net.IP, error) {
		ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
		defer cancel()
		return net.DefaultResolver.LookupIP(ctx, "ip", name)
	})
}

func resolveOwn(given string, port int, lookup func(string) ([]net.IP, error)) (string, error) {
	name, portText, err := net.SplitHostPort(given)
	if err != nil {
		name, portText = given, strconv.Itoa(port)
	}
	if !hostName.MatchString(name) || name == "localhost" || net.ParseIP(name) != nil {
		return cmdutil.WithPort(given, port)
	}
	all, err := lookup(name)
	if err != nil {
		return "", cmdutil.Usagef("invalid address %q: %v; specify an IP address, or a name that resolves", given, err)
	}
	own := slices.DeleteFunc(slices.Clone(all), func(ip net.IP) bool {
		return ip.Equal(debianHostAddress) || ip.IsLinkLocalUnicast() || NotLocal(net.JoinHostPort(ip.String(), "0"))
	})
	if len(own) == 0 {
		return "", cmdutil.Usagef("%s resolves to %v, where other hosts cannot reach this one; specify this host's IP address", name, all)
	}
	rank := func(ip net.IP) (n int) {
		if ip.IsLoopback() {
			n += 2
		}
		if ip.To4() == nil {
			n++
		}
		return n
	}
	return net.JoinHostPort(slices.MinFunc(own, func(a, b net.IP) int { return rank(a) - rank(b) }).String(), portText), nil
}

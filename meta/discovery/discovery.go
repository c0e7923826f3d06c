// Package discovery finds the metadata servers of a cluster by the cluster's name, and the folders
// that belong to it.
//
// # DESIGN
//
// An administrator names a metadata server by one address, HOST[:PORT], the one that was given to
// make-mds: by convention port 2510. Metadata servers talk to each other there; clients and chunk
// servers use the next port. Every address that this package returns is one for clients, ready to
// be dialled.
//
// The package looks for a cluster's metadata servers in this order (Resolve):
//
//  1. the addresses given on the command line, and the learned ones of the same cluster; if there
//     are any, no others count
//  2. the cluster's bs.list, and the addresses that the cluster itself named last (Learn)
//  3. DNS records (package nameserver)
//  4. announcements of servers on the network (package zeroconf)
//
// Invariant: as long as 1 or 2 name a server, the package sends nothing, unless none of these
// servers answers (Follow). A node in a folder of its own (RootVariable) asks only the name servers
// that are set there, and does not use zeroconf: so none of its questions gets to the machine's own
// network by chance.
//
// Goroutines: none that stay. Locks: one in the function that Follow returns.
package discovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"pstorage/internal/smallfile"
)

const (
	// DefaultPort is where metadata servers talk to each other.
	DefaultPort = 2510
	// MaxName is the longest cluster name.
	MaxName = 64
	// maxServers bounds a list of metadata servers.
	maxServers = 64
	// maxList is the most bytes of a bs.list that are read.
	maxList = 64 << 10
)

// Errors that callers distinguish.
var (
	ErrName    = errors.New("invalid cluster name: use only letters, digits, - and _")
	ErrUnknown = errors.New("no metadata server is known")
	ErrNotNow  = errors.New("the DNS servers are temporarily unavailable")
	ErrMany    = fmt.Errorf("more than %d metadata servers", maxServers)
	ErrAddress = errors.New("invalid metadata server address: use HOST or HOST:PORT (example: 10.30.100.101:2510)")
)

// CheckName fails if a cluster cannot have the name.
func CheckName(name string) error {
	ok := name != "" && len(name) <= MaxName
	for _, c := range []byte(name) {
		ok = ok && ('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '_')
	}
	if !ok {
		return fmt.Errorf("cluster %q: %w", name, ErrName)
	}
	return nil
}

// Resolve returns the client addresses of the cluster's metadata servers: those that are Known, or
// else those that it finds on the network.
func Resolve(ctx context.Context, explicit []string, paths Layout) ([]string, error) {
	out, err := Known(explicit, paths)
	if !errors.Is(err, ErrUnknown) {
		return out, err
	}
	if out, err = search(ctx, paths, err); err != nil && paths.Cluster == LocalCluster {
		return clientAddresses([]string{"127.0.0.1"})
	}
	return out, err
}

// LocalCluster is the name of the cluster that `pstorage up` runs. Resolve looks for it on
// loopback, but only as a last resort, so that a configured cluster of that name takes precedence.
const LocalCluster = "local"

// Known returns the client addresses of the cluster's metadata servers: those in explicit (each
// element may be a list), or else those in the cluster's bs.list. The addresses that the cluster
// itself named last (Learn) follow, unless explicit may name another cluster (OnRecord).
func Known(explicit []string, paths Layout) ([]string, error) {
	given, err := explicitAddresses(explicit)
	switch {
	case err != nil:
		return nil, err
	case len(given) == 0:
		return recorded(paths)
	case OnRecord(explicit, paths):
		return with(given, learned(paths)), nil
	}
	return given, nil
}

// OnRecord reports whether this host is configured for the cluster, and explicit is empty or names
// one of the servers that it has on record. Other addresses may belong to another cluster of the
// same name, and the servers of the two must not be mixed.
func OnRecord(explicit []string, paths Layout) bool {
	given, err := explicitAddresses(explicit)
	if err != nil || paths.Cluster == "" {
		return false
	}
	if len(given) == 0 {
		_, err := os.Stat(paths.Etc)
		return err == nil
	}
	known, _ := recorded(paths) // an unreadable list matches nothing
	return slices.ContainsFunc(given, func(address string) bool { return slices.Contains(known, address) })
}

func explicitAddresses(explicit []string) ([]string, error) {
	return clientAddresses(Entries(strings.Join(explicit, "\n")))
}

// recorded returns the addresses in bs.list, followed by the learned ones.
func recorded(paths Layout) ([]string, error) {
	out, err := listed(paths)
	if err != nil {
		return nil, err
	}
	if out = with(out, learned(paths)); len(out) == 0 {
		return nil, fmt.Errorf("cluster %q: %w: none in %s", paths.Cluster, ErrUnknown, paths.BootstrapList())
	}
	return out, nil
}

// listed returns the client addresses of the servers in bs.list.
func listed(paths Layout) ([]string, error) {
	entries, err := readList(paths.BootstrapList())
	if err != nil {
		return nil, err
	}
	out, err := clientAddresses(entries)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", paths.BootstrapList(), err)
	}
	return out, nil
}

// ClientAddress returns the address for clients of a metadata server that was given the address
// HOST[:PORT].
func ClientAddress(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil { // it has no port
		host, port = strings.Trim(address, "[]"), strconv.Itoa(DefaultPort)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 || n == 65535 || host == "" || strings.ContainsAny(host, " \t/@") {
		return "", fmt.Errorf("%q: %w", address, ErrAddress)
	}
	return net.JoinHostPort(host, strconv.FormatUint(n+1, 10)), nil
}

// ServerAddress is the reverse of ClientAddress.
func ServerAddress(client string) string {
	host, port, err := net.SplitHostPort(client)
	if err != nil {
		return client
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n < 2 {
		return client
	}
	return net.JoinHostPort(host, strconv.FormatUint(n-1, 10))
}

func clientAddresses(entries []string) ([]string, error) {
	if len(entries) > maxServers {
		return nil, fmt.Errorf("%d addresses: %w", len(entries), ErrMany)
	}
	out := make([]string, 0, len(entries))
	for _, e := range entries {
		a, err := ClientAddress(e)
		if err != nil {
			return nil, err
		}
		out = append(out, a)
	}
	return out, nil
}

// readList reads the Entries of a file, each HOST[:PORT]. A missing file has none.
func readList(path string) ([]string, error) {
	data, err := smallfile.ReadText(path, maxList)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list of metadata servers: %w", err)
	}
	return Entries(data), nil
}

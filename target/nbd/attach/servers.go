package attach

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pstorage/target/nbd"
)

// dialFailure is the reason why a server has not accepted a connection.
type dialFailure struct {
	server string
	err    error
}

// isUnusedSocket reports whether the server is a Unix socket on which nothing listens.
func (f dialFailure) isUnusedSocket() bool {
	return strings.HasPrefix(f.server, "unix:") && (errors.Is(f.err, unix.ENOENT) || errors.Is(f.err, unix.ECONNREFUSED))
}

// isLoopback reports whether the server has a loopback address.
func (f dialFailure) isLoopback() bool {
	host, _, _ := net.SplitHostPort(f.server)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// joinFailures returns the error for a list of servers. An unused socket beside a loopback address
// is left out. Both stand for this host's front end, which may be too old to have the socket, and
// its answer alone must be able to fence the device.
func joinFailures(all []dialFailure) error {
	hasLoopback := slices.ContainsFunc(all, dialFailure.isLoopback)
	var errs []error
	for _, f := range all {
		if !hasLoopback || !f.isUnusedSocket() {
			errs = append(errs, f.err)
		}
	}
	return errors.Join(errs...)
}

// currentSize asks the server of the newest connection for the size of the volume. If a previous
// supervisor made all connections, it asks the servers in order.
func (k *supervisor) currentSize(ctx context.Context, known nbd.Export) (size int64, err error) {
	servers := k.want.Servers
	if c := k.newest.Load(); c != nil {
		servers = []string{c.server}
	}
	if e := k.volume.Load(); e != nil { // an older server may have reported none at first
		known.ID, known.Contents = e.ID, e.Contents
	}
	var all []dialFailure
	for _, server := range servers {
		if size, err = nbd.CurrentSize(ctx, server, known); err == nil {
			return size, nil
		}
		all = append(all, dialFailure{server, err})
	}
	return 0, joinFailures(all)
}

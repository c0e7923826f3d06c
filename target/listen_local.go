package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// LocalSockets configures the Unix sockets of NBD, which are faster than TCP on loopback.
type LocalSockets struct {
	// Path is a socket at which NBD is served besides Config.NBD, unless that is empty. It lies in a
	// cluster's runtime directory. The daemon works without it if it cannot be opened. Empty: none.
	Path string
	// Group is the ID of a group whose members may connect to all NBD sockets; nil: only the owner.
	Group *int
}

// listen opens the socket at Path, unless it is among the configured addresses. It must come before
// those, or clients that fall back to them would stay there after a restart.
func (s LocalSockets) listen(ctx context.Context, configured []string) ([]net.Listener, error) {
	isPath := func(address string) bool {
		path, ok := strings.CutPrefix(address, "unix:")
		return ok && filepath.Base(path) == filepath.Base(s.Path) && sameDirectory(filepath.Dir(path), filepath.Dir(s.Path))
	}
	if s.Path == "" || len(configured) == 0 {
		return nil, nil
	}
	err := s.createDirectory()
	if err == nil && slices.ContainsFunc(configured, isPath) {
		return nil, nil
	}
	var l net.Listener
	if err == nil {
		l, err = listenUnix(ctx, s.Path)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot open the local NBD socket %s: %w", s.Path, err)
	}
	return []net.Listener{l}, nil
}

// RetryLocalSocket opens the socket of Config.NBDSockets if that has failed so far, and returns why
// it is not open. It must not be called concurrently, or once Close has been called.
func (d *Daemon) RetryLocalSocket(ctx context.Context) error {
	if len(d.localNBD.listeners) > 0 {
		return nil
	}
	listeners, err := d.sockets.listen(ctx, d.configured)
	d.localNBD.listeners = listeners
	if err = cmp.Or(err, d.sockets.share(listeners)); err != nil {
		d.localNBD.close()
		d.localNBD.listeners = nil
	}
	d.serve(&d.localNBD)
	return err
}

// sameDirectory reports whether two paths lead to one directory, as /run and /var/run do.
func sameDirectory(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

// createDirectory creates the directory of Path. With a group, it lets other users pass through the
// cluster's runtime directory and the one above, which another command may have created for root.
func (s LocalSockets) createDirectory() error {
	dir := filepath.Dir(s.Path)
	if err := os.MkdirAll(dir, 0o755); err != nil || s.Group == nil {
		return err
	}
	return errors.Join(allowSearch(dir), allowSearch(filepath.Dir(dir)))
}

func allowSearch(dir string) error {
	const others = 0o011
	info, err := os.Stat(dir)
	if err != nil || info.Mode()&others == others {
		return err
	}
	return os.Chmod(dir, info.Mode()|others)
}

// share gives the group access to those listeners that are Unix sockets.
func (s LocalSockets) share(listeners []net.Listener) error {
	for _, l := range listeners {
		if s.Group == nil || l.Addr().Network() != "unix" {
			continue
		}
		path := l.Addr().String()
		err := os.Chown(path, -1, *s.Group)
		if err == nil {
			err = os.Chmod(path, 0o660)
		}
		if err != nil {
			return fmt.Errorf("nbd: cannot give group %d access to the socket: %w", *s.Group, err)
		}
	}
	return nil
}

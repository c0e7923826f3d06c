package daemon

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pstorage/meta/discovery"
	"pstorage/target/nbd/attach"
)

// lastSyncTimeout leaves time to unmap within systemd's default stop timeout of 90 s.
const lastSyncTimeout = time.Minute

// UnmapOrphans flushes and removes the devices that will have no server once this host's front end
// has stopped, even if they are in use. Their requests would otherwise wait through the shutdown.
func UnmapOrphans(ctx context.Context) error {
	if _, err := os.Stat(attach.DefaultFolder); errors.Is(err, fs.ErrNotExist) {
		return nil // KernelHost would load the module
	}
	h, err := KernelHost()
	if errors.Is(err, attach.ErrNoModule) {
		return nil
	} else if err != nil {
		return err
	}
	devices, err := h.List()
	if devices = slices.DeleteFunc(devices, func(d attach.Status) bool { return !isOrphan(d.Servers) }); len(devices) == 0 {
		return err
	}
	synced := make(chan struct{})
	go func() { unix.Sync(); close(synced) }() // it also writes back the file systems on the devices
	select {
	case <-synced:
	case <-time.After(lastSyncTimeout):
		err = errors.New("the mapped devices were not flushed within a minute, so their unflushed writes may be lost; check their file systems")
	}
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	var all errgroup.Group
	for _, d := range devices {
		all.Go(func() error {
			// The kernel keeps a device that is open, but fails its requests.
			if err := h.Disconnect(ctx, d); !errors.Is(err, context.DeadlineExceeded) {
				return err
			}
			return nil
		})
	}
	return errors.Join(err, all.Wait())
}

// isOrphan reports whether a device has only servers on this host. The device of a highly available
// resource is not one, because targetd removes it after it has stopped the resource.
func isOrphan(servers []string) bool {
	return !slices.ContainsFunc(servers, func(server string) bool {
		if socket, ok := strings.CutPrefix(server, "unix:"); ok {
			ofResource, _ := filepath.Match(filepath.Join(discovery.Paths("", "*").Run, resourceDir, "*"), socket) // the pattern is valid
			return ofResource
		}
		host, _, _ := net.SplitHostPort(server)
		return host != "localhost" && !net.ParseIP(host).IsLoopback()
	})
}

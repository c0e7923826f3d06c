package hotplug

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"pstorage/internal/retry"
)

// kernelEvents is the multicast group of the kernel's own uevents, which need no udev.
const kernelEvents = 1

// watchUevents returns a channel that is ready whenever the kernel has told of a block device,
// until the context ends. What an event says does not matter, since the daemon looks at all disks
// then.
func watchUevents(ctx context.Context) (<-chan struct{}, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_KOBJECT_UEVENT)
	if err != nil {
		return nil, fmt.Errorf("cannot open the uevent socket: %w", err)
	}
	socket := os.NewFile(uintptr(fd), "uevents")
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: kernelEvents}); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot subscribe to uevents: %w", err), socket.Close())
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	changed := make(chan struct{}, 1)
	go func() {
		event := make([]byte, 8192)
		for {
			n, err := socket.Read(event)
			missed := errors.Is(err, unix.ENOBUFS)
			if err != nil && !missed {
				return
			}
			if missed || bytes.Contains(event[:n], []byte("\x00SUBSYSTEM=block\x00")) {
				retry.Wake(changed)
			}
		}
	}()
	return changed, nil
}

package attach

import (
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

const (
	// kernelUevents is the multicast group of the kernel's own events, as opposed to udev's.
	kernelUevents = 1
	// virtualDisks is between the action and the name in the events of a device and its partitions, as
	// in "add@/devices/virtual/block/nbd0/nbd0p1".
	virtualDisks = "@/devices/virtual/block/"
)

// Changed implements Kernel.
func (n *Netlink) Changed(ctx context.Context, index uint32) (<-chan struct{}, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, unix.NETLINK_KOBJECT_UEVENT)
	if err != nil {
		return nil, fmt.Errorf("uevent socket: %w", err)
	}
	socket := os.NewFile(uintptr(fd), "uevents")
	if err = filterUevents(fd, index); err == nil {
		err = unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: kernelUevents})
	}
	if err != nil {
		socket.Close()
		return nil, fmt.Errorf("uevent socket: %w", err)
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	return signalEach(ctx, func() error {
		_, err := socket.Read(make([]byte, 1)) // discards the rest of the event
		return err
	}), nil
}

// filterUevents has the kernel drop the events of other devices, except those whose name begins
// with the name of this one. Each event therefore wakes at most one supervisor per digit.
func filterUevents(socket int, index uint32) error {
	name := deviceName(index)
	var filter []unix.SockFilter
	for _, action := range []string{"add", "change"} { // "remove" is as long as "change"
		for i := range len(name) {
			toNextAction := uint8(2*(len(name)-i) - 1)
			filter = append(filter,
				unix.SockFilter{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: uint32(len(action+virtualDisks) + i)},
				unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(name[i]), Jf: toNextAction})
		}
		filter = append(filter, acceptMessage)
	}
	return attachFilter(socket, append(filter, dropMessage))
}

package attach

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// indexOffset is the position of the device's number in a LINK_DEAD message, whose only attribute
// it is (nbd_mcast_index in drivers/block/nbd.c).
const indexOffset = unix.SizeofNlMsghdr + nl.SizeofGenlmsg + unix.SizeofRtAttr

// Dead implements Kernel.
func (n *Netlink) Dead(ctx context.Context, index uint32) (<-chan struct{}, error) {
	s, err := nl.Subscribe(unix.NETLINK_GENERIC)
	if err != nil {
		return nil, fmt.Errorf("generic netlink: %w", err)
	}
	if err = filterDevice(s.GetFd(), index); err == nil {
		err = unix.SetsockoptInt(s.GetFd(), unix.SOL_NETLINK, unix.NETLINK_ADD_MEMBERSHIP, int(n.group))
	}
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("generic netlink: %w", err)
	}
	context.AfterFunc(ctx, s.Close)
	return signalEach(ctx, func() error {
		_, _, err := s.Receive()
		return err
	}), nil
}

// filterDevice has the kernel drop the messages about other devices. Otherwise, the restart of a
// server would wake every supervisor once for each connection of the host.
func filterDevice(socket int, index uint32) error {
	loaded := binary.BigEndian.Uint32(binary.NativeEndian.AppendUint32(nil, index)) // filters load big endian
	return attachFilter(socket, []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: indexOffset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: loaded, Jf: 1},
		acceptMessage,
		dropMessage,
	})
}

package attach

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os/exec"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"pstorage/target/nbd"
)

// Kernel is the NBD client of this host's kernel.
type Kernel interface {
	// Connect makes a device from connections to an export, and returns the device's number. After
	// ErrNoReceiver, the device exists.
	Connect(d Device, sockets []int) (index uint32, err error)
	// Reconfigure gives a device a connection in the place of one that has ended. The error is
	// ErrAlive if none has ended, and ErrGone if there is no such device. The size does not change.
	Reconfigure(index uint32, d Device, socket int) error
	// Resize gives a device the size of its export. It may first wait until all requests of the device
	// are answered, and make all other calls wait meanwhile.
	Resize(index uint32, d Device) error
	// Disconnect ends a device.
	Disconnect(index uint32) error
	// DisconnectOnClose has a device end when its last user closes it.
	DisconnectOnClose(index uint32, d Device) error
	// Connected reports whether a device is mapped, with or without a live connection.
	Connected(index uint32) (bool, error)
	// Dead signals when a connection of a device has ended, until ctx ends.
	Dead(ctx context.Context, index uint32) (<-chan struct{}, error)
	// Changed signals when a device may have ended or its partitions have changed, until ctx ends.
	Changed(ctx context.Context, index uint32) (<-chan struct{}, error)
}

// Device has the settings of a device.
type Device struct {
	Export      nbd.Export
	Backend     string        // identifies it (/sys/block/nbdN/backend)
	DeadTimeout time.Duration // how long requests wait without a connection before they fail; whole seconds
	Patient     bool          // the kernel never gives up a connection whose answers are late; only with one connection
	Index       *uint32       // the number that it is to have; nil: any
	// SizeLast keeps the device empty until its receivers run, so that after ErrNoReceiver it can be
	// disconnected without failing the reads of udev.
	SizeLast bool
}

// Errors of a Kernel.
var (
	ErrNoModule = errors.New("the NBD kernel module is not loaded; run modprobe nbd")
	ErrAlive    = errors.New("all connections are alive")
	ErrGone     = errors.New("the device is not mapped")
)

// Numbers from linux/nbd-netlink.h.
const (
	family         = "nbd"
	multicastGroup = "nbd_mc_group"
	version        = 1

	cmdConnect     = 1
	cmdDisconnect  = 2
	cmdReconfigure = 3
	cmdStatus      = 5

	attrIndex           = 1
	attrSize            = 2
	attrBlockSize       = 3
	attrTimeout         = 4 // of a request, seconds
	attrServerFlags     = 5
	attrClientFlags     = 6
	attrSockets         = 7
	attrDeadConnTimeout = 8 // DEAD_CONN_TIMEOUT, seconds
	attrDevices         = 9
	attrBackend         = 10

	flagDisconnectOnClose = 1 << 1 // of attrClientFlags

	itemOf          = 1 // SOCK_ITEM, DEVICE_ITEM
	itemFD          = 1
	itemIndex       = 1
	itemConnected   = 2
	defaultMinBlock = 512
)

// requestTimeout is how long the kernel waits for the answer to a request. Then it gives up the
// connection and sends the request on another one. After the end of a connection it waits for the
// same time. It has to be longer than the cluster takes to continue without one of its servers, and
// longer than any request may properly take: otherwise such a request would be sent again forever.
const requestTimeout = nbd.RequestTime

// Netlink is the Kernel of the host.
type Netlink struct {
	id, group uint32
}

// OpenNetlink finds the kernel's NBD client.
func OpenNetlink() (*Netlink, error) {
	f, err := netlink.GenlFamilyGet(family)
	if errors.Is(err, syscall.ENOENT) {
		return nil, ErrNoModule
	}
	if err != nil {
		return nil, fmt.Errorf("generic netlink: %w", err)
	}
	n := &Netlink{id: uint32(f.ID)}
	for _, g := range f.Groups {
		if g.Name == multicastGroup {
			n.group = g.ID
		}
	}
	return n, nil
}

// LoadNetlink is OpenNetlink, but loads the kernel's module if that is needed.
func LoadNetlink() (*Netlink, error) {
	n, err := OpenNetlink()
	if errors.Is(err, ErrNoModule) && exec.Command("modprobe", "nbd").Run() == nil {
		return OpenNetlink()
	}
	return n, err
}

func (n *Netlink) request(command uint8, attributes ...nl.NetlinkRequestData) ([][]byte, error) {
	r := nl.NewNetlinkRequest(int(n.id), unix.NLM_F_ACK)
	r.AddData(&nl.Genlmsg{Command: command, Version: version})
	for _, a := range attributes {
		r.AddData(a)
	}
	return r.Execute(unix.NETLINK_GENERIC, 0)
}

func u32(kind int, v uint32) *nl.RtAttr { return nl.NewRtAttr(kind, nl.Uint32Attr(v)) }

func u64(kind int, v uint64) *nl.RtAttr { return nl.NewRtAttr(kind, nl.Uint64Attr(v)) }

// sockets lists connections.
func sockets(fds []int) *nl.RtAttr {
	list := nl.NewRtAttr(attrSockets|unix.NLA_F_NESTED, nil)
	for _, fd := range fds {
		list.AddRtAttr(itemOf|unix.NLA_F_NESTED, nil).AddRtAttr(itemFD, nl.Uint32Attr(uint32(fd)))
	}
	return list
}

// extent returns the attributes for the size of a device.
func (d *Device) extent() []nl.NetlinkRequestData {
	return []nl.NetlinkRequestData{u64(attrSize, uint64(d.Export.Size)), u64(attrBlockSize, uint64(max(d.Export.MinBlock, defaultMinBlock)))}
}

// backend returns the attribute by which the kernel identifies the device.
func (d *Device) backend() nl.NetlinkRequestData {
	return nl.NewRtAttr(attrBackend, nl.ZeroTerminated(d.Backend))
}

// attributes returns those that Connect and Reconfigure share. The size is not one of them: since
// 6.11 the kernel first sets a changed size, then takes the connections. To set the size it waits
// until all requests are answered, and these may be waiting for a connection.
func (d *Device) attributes(fds []int) []nl.NetlinkRequestData {
	timeout := requestTimeout
	if d.Patient {
		timeout = 0
	}
	return []nl.NetlinkRequestData{
		u64(attrTimeout, uint64(timeout/time.Second)),
		u64(attrServerFlags, uint64(d.Export.Flags)),
		u64(attrDeadConnTimeout, uint64(d.DeadTimeout/time.Second)),
		d.backend(),
		sockets(fds),
	}
}

// Connect implements Kernel.
func (n *Netlink) Connect(d Device, fds []int) (uint32, error) {
	if len(fds) == 1 {
		return n.connect(d, fds)
	}
	first := d
	if d.SizeLast {
		first.Export.Size = 0
	}
	index, err := n.connect(first, fds)
	if err != nil {
		return 0, err
	}
	if !awaitReceivers(fds) {
		return index, ErrNoReceiver
	}
	if d.SizeLast {
		if err := n.Resize(index, d); err != nil {
			return 0, errors.Join(err, n.Disconnect(index))
		}
	}
	return index, nil
}

func (n *Netlink) connect(d Device, fds []int) (uint32, error) {
	attributes := append(d.attributes(fds), d.extent()...)
	if d.Index != nil {
		attributes = append(attributes, u32(attrIndex, *d.Index))
	}
	replies, err := n.request(cmdConnect, attributes...)
	if err != nil {
		return 0, fmt.Errorf("kernel: connect: %w", err)
	}
	for _, reply := range replies {
		if b := find(reply, attrIndex); len(b) == 4 {
			return binary.NativeEndian.Uint32(b), nil
		}
	}
	return 0, errors.New("kernel: connect: the reply contains no device index")
}

// Reconfigure implements Kernel.
func (n *Netlink) Reconfigure(index uint32, d Device, fd int) error {
	if err := n.reconfigure(index, d.attributes([]int{fd})); err != nil {
		return err
	}
	if err := checkTaken(fd); err != nil {
		return err
	}
	awaitReceivers([]int{fd}) // a busy socket may never be seen empty
	return nil
}

// Resize implements Kernel.
func (n *Netlink) Resize(index uint32, d Device) error {
	return n.reconfigure(index, append(d.extent(), d.backend()))
}

// DisconnectOnClose implements Kernel.
func (n *Netlink) DisconnectOnClose(index uint32, d Device) error {
	return n.reconfigure(index, []nl.NetlinkRequestData{u64(attrClientFlags, flagDisconnectOnClose), d.backend()})
}

func (n *Netlink) reconfigure(index uint32, attributes []nl.NetlinkRequestData) error {
	_, err := n.request(cmdReconfigure, append(attributes, u32(attrIndex, index))...)
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.EINVAL), errors.Is(err, unix.ENODEV):
		return fmt.Errorf("%w: nbd%d: %w", ErrGone, index, err)
	case err != nil:
		return fmt.Errorf("kernel: reconfigure nbd%d: %w", index, err)
	}
	return nil
}

// checkTaken checks whether the kernel has taken a connection. It reports success even if it had no
// place for one. On a connection that it has taken it sets a send timeout.
func checkTaken(fd int) error {
	limit, err := unix.GetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO)
	if err == nil && limit.Sec == 0 && limit.Usec == 0 {
		err = ErrAlive
	}
	return err
}

// Disconnect implements Kernel.
func (n *Netlink) Disconnect(index uint32) error {
	if _, err := n.request(cmdDisconnect, u32(attrIndex, index)); err != nil {
		return fmt.Errorf("kernel: disconnect nbd%d: %w", index, err)
	}
	return nil
}

// Connected implements Kernel.
func (n *Netlink) Connected(index uint32) (bool, error) {
	replies, err := n.request(cmdStatus, u32(attrIndex, index))
	if errors.Is(err, unix.ENOENT) { // the module was unloaded, which requires that its devices are gone
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("kernel: status of nbd%d: %w", index, err)
	}
	for _, reply := range replies {
		item := inside(find(reply, attrDevices), itemOf)
		if i := inside(item, itemIndex); len(i) != 4 || binary.NativeEndian.Uint32(i) != index {
			continue
		}
		c := inside(item, itemConnected)
		return len(c) > 0 && c[0] != 0, nil
	}
	return false, nil
}

// find returns an attribute of a message, or nil.
func find(message []byte, kind int) []byte {
	if len(message) < nl.SizeofGenlmsg {
		return nil
	}
	return inside(message[nl.SizeofGenlmsg:], kind)
}

// inside returns an attribute of a list of attributes, or nil.
func inside(list []byte, kind int) []byte {
	for len(list) >= unix.SizeofRtAttr {
		length := int(binary.NativeEndian.Uint16(list))
		if length < unix.SizeofRtAttr || length > len(list) {
			return nil
		}
		if int(binary.NativeEndian.Uint16(list[2:]))&^unix.NLA_F_NESTED == kind {
			return list[unix.SizeofRtAttr:length]
		}
		list = list[min(len(list), (length+3)&^3):]
	}
	return nil
}

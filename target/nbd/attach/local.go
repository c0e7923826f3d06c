package attach

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
	"pstorage/target/nbd"
)

const (
	// localExport is the name of the only export of a local server.
	localExport = "disk"
	// localBuffer is how many bytes may be on their way in each direction of a socket pair. The usual
	// 200 KiB would not even hold two large requests.
	localBuffer = 4 << 20
	// localGrace is how long the kernel gets to remove a device that it has ended itself.
	localGrace = time.Second
)

// Local is a device whose server is a process of this host, at the other end of a socket pair. Its
// requests wait for as long as the server takes, and it is never connected again.
type Local struct {
	Index    uint32 `json:"index"`
	Backend  string `json:"backend"`  // the kernel's name for it
	Instance string `json:"instance"` // see Host.instance
}

// SocketPair returns the two ends of a Local's connection.
func SocketPair() (kernel, server *os.File, err error) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot create a socket pair: %w", err)
	}
	for _, end := range ends {
		_ = unix.SetsockoptInt(end, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, localBuffer) // it only needs that to be fast
	}
	return os.NewFile(uintptr(ends[0]), "kernel"), os.NewFile(uintptr(ends[1]), "server"), nil
}

// ServeLocal serves a block device at one end of a socket pair until the connection ends. It closes
// the socket, but not the block device. This process must not open the device that the kernel makes
// of it: it would wait for itself.
func ServeLocal(socket *os.File, device block.Device, readOnly bool, log *slog.Logger) error {
	conn, err := net.FileConn(socket)
	if err = errors.Join(err, socket.Close()); err != nil {
		return err
	}
	server := nbd.New(nbd.Config{Catalog: onlyDisk{device, readOnly}, Logger: log})
	server.ServeConn(conn)
	return server.Shutdown(context.Background())
}

// onlyDisk is a catalog of one device, which its owner closes.
type onlyDisk struct {
	block.Device
	readOnly bool
}

func (o onlyDisk) info() block.VolumeInfo {
	return block.VolumeInfo{Name: localExport, Size: o.Size(), ReadOnly: o.readOnly}
}

// List implements block.Catalog.
func (o onlyDisk) List(context.Context) ([]block.VolumeInfo, error) {
	return []block.VolumeInfo{o.info()}, nil
}

// Open implements block.Catalog.
func (o onlyDisk) Open(context.Context, string) (block.Device, block.VolumeInfo, error) {
	return o, o.info(), nil
}

// Close implements block.Device.
func (onlyDisk) Close() error { return nil }

// ConnectLocal makes a device of what ServeLocal serves at the other end of a socket. backend is
// unique on this host. path is the device that is wanted; empty: any.
func (h *Host) ConnectLocal(ctx context.Context, socket *os.File, backend, path string) (l Local, err error) {
	d := Device{Backend: backend, Patient: true}
	if path != "" {
		number, isNBD := strings.CutPrefix(path, h.Dev+"/nbd")
		index, err := strconv.ParseUint(number, 10, 20)
		if !isNBD || err != nil {
			return l, fmt.Errorf("%s is not an NBD device such as %s", path, h.devicePath(0))
		}
		wanted := uint32(index)
		d.Index = &wanted
	}
	conn, err := net.FileConn(socket)
	if err != nil {
		return l, err
	}
	defer conn.Close()
	if d.Export, err = nbd.Negotiate(ctx, conn, localExport); err != nil {
		return l, err
	}
	l.Backend = backend
	if l.Index, err = h.Kernel.Connect(d, []int{int(socket.Fd())}); err != nil {
		return l, err
	}
	if l.Instance, err = h.instance(l.Index); err != nil {
		return l, errors.Join(err, h.Kernel.Disconnect(l.Index))
	}
	_ = h.limitDirtyPages(l.Index) // the device works without
	return l, nil
}

// Path returns the path of a device.
func (h *Host) Path(l Local) string { return h.devicePath(l.Index) }

// Grow gives a device the size in bytes that its server has now.
func (h *Host) Grow(l Local, size int64) error {
	return h.Kernel.Resize(l.Index, Device{Export: nbd.Export{Size: size}, Backend: l.Backend})
}

// EndWithLastUser has a device end when nobody has it open any more. The caller has it open.
func (h *Host) EndWithLastUser(l Local) error {
	return h.Kernel.DisconnectOnClose(l.Index, Device{Backend: l.Backend})
}

// Watch waits until the connection of a device has ended, and ends the device if it is still there.
// The kernel would keep the requests that a dead server has not answered forever. socket is the
// kernel's end.
func (h *Host) Watch(l Local, socket *os.File) error {
	for {
		_, err := unix.Poll([]unix.PollFd{{Fd: int32(socket.Fd()), Events: unix.POLLRDHUP}}, -1)
		if err == nil {
			break
		}
		if !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("%s: connection: %w", h.Path(l), err)
		}
	}
	// The number of a device that is just being removed may be another one's a moment later.
	for began := time.Now(); h.Exists(l); time.Sleep(pollEnds) {
		if time.Since(began) > localGrace && h.Exists(l) {
			return h.Kernel.Disconnect(l.Index)
		}
	}
	return nil
}

// Exists reports whether the device with the number of l is still l.
func (h *Host) Exists(l Local) bool {
	instance, err := h.instance(l.Index)
	return err == nil && instance == l.Instance
}

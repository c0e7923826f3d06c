package image

import (
	"context"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"pstorage/blockstore/block"
	"pstorage/target/nbd"
)

// shutdownTimeout limits the wait for requests that are in flight when the tool has ended.
const shutdownTimeout = 10 * time.Second

// Serve serves a device over NBD while f runs. f gets the other end of the connection. The socket
// has no name, so nothing is left if this process is killed.
func Serve(ctx context.Context, d block.Device, readOnly bool, f func(peer *os.File) error) error {
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	peer, own := os.NewFile(uintptr(ends[0]), "disk"), os.NewFile(uintptr(ends[1]), "nbd")
	conn, err := net.FileConn(own) // a copy
	own.Close()
	if err != nil {
		peer.Close()
		return err
	}
	l := &singleListener{first: make(chan net.Conn, 1), closed: make(chan struct{}), addr: conn.LocalAddr()}
	l.first <- conn
	server := nbd.New(nbd.Config{Catalog: singleCatalog{d, block.VolumeInfo{Name: Export, Size: d.Size(), ReadOnly: readOnly}}})
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	err = f(peer)
	peer.Close() // so that the connection ends with the processes that f has started
	stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	if stopErr := server.Shutdown(stop); err == nil {
		err = stopErr
	}
	<-served
	return err
}

// singleListener is a listener for a single connection, which exists already.
type singleListener struct {
	first  chan net.Conn
	closed chan struct{}
	once   sync.Once
	addr   net.Addr
}

// Accept implements net.Listener.
func (l *singleListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.first:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *singleListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *singleListener) Addr() net.Addr { return l.addr }

// singleCatalog is a catalog with a single device.
type singleCatalog struct {
	device block.Device
	info   block.VolumeInfo
}

// List implements block.Catalog.
func (c singleCatalog) List(context.Context) ([]block.VolumeInfo, error) {
	return []block.VolumeInfo{c.info}, nil
}

// Open implements block.Catalog.
func (c singleCatalog) Open(context.Context, string) (block.Device, block.VolumeInfo, error) {
	return sharedDevice{c.device}, c.info, nil
}

// sharedDevice is a device that stays open when one of its users closes it.
type sharedDevice struct{ block.Device }

// Close implements block.Device.
func (sharedDevice) Close() error { return nil }

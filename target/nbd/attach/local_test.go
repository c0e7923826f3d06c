package attach

import (
	"log/slog"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

// local is a Local of a bench.
type local struct {
	Local
	socket *os.File   // the kernel's end
	served chan error // has the result of ServeLocal
}

func (b *bench) local(readOnly bool) local {
	b.t.Helper()
	kernel, server, err := SocketPair()
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { kernel.Close() })
	l := local{socket: kernel, served: make(chan error, 1)}
	go func() { l.served <- ServeLocal(server, b.device, readOnly, slog.New(slog.DiscardHandler)) }()
	if l.Local, err = b.ConnectLocal(b.t.Context(), kernel, "ploop:a", ""); err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { _ = unix.Shutdown(int(kernel.Fd()), unix.SHUT_RDWR) })
	return l
}

func TestALocalServerEndsWithItsDevice(t *testing.T) {
	b := newBench(t)
	l := b.local(true)
	if d := b.kernel.devices[l.Index]; !d.Patient || !d.Export.ReadOnly() || d.Export.Size != b.device.Size() {
		t.Errorf("the device is %+v", d.Device)
	}
	if err := b.EndWithLastUser(l.Local); err != nil {
		t.Fatal(err)
	}
	if err := <-l.served; err != nil {
		t.Error(err)
	}
	blocktest.Must(t, b.device, &block.Request{Op: block.Flush}) // it is still open
}

func TestALocalDeviceEndsWithItsServer(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	l := b.local(false)
	if err := unix.Shutdown(int(l.socket.Fd()), unix.SHUT_RDWR); err != nil {
		t.Fatal(err)
	}
	if err := b.Watch(l.Local, l.socket); err != nil || b.Exists(l.Local) {
		t.Errorf("the device is there: %v, %v", b.Exists(l.Local), err)
	}
}

func TestAWatchLeavesTheNextDeviceWithItsNumberAlone(t *testing.T) {
	b := newBench(t)
	old := b.local(false)
	kept, err := os.Open(b.Sysfs + "/nbd0/pid") // sysfs does not reuse inode numbers
	if err != nil {
		t.Fatal(err)
	}
	defer kept.Close()
	b.kernel.drop(old.Index)
	next := b.local(false)
	if err := b.Watch(old.Local, old.socket); err != nil || next.Index != old.Index || !b.Exists(next.Local) {
		t.Errorf("%+v after %+v is there: %v, %v", next.Local, old.Local, b.Exists(next.Local), err)
	}
}

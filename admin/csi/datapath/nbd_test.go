package datapath

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/eventually"
	"pstorage/target"
	"pstorage/target/nbd/attach"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func ok[T any](value T, err error) T {
	check(err)
	return value
}

// kernel is a fake NBD client with one device, which needs a new connection after each restart.
type kernel struct {
	attach.Kernel
	sysfs string

	mu          sync.Mutex
	sockets     []int // nil: there is no device
	interrupted bool
}

func (k *kernel) Connect(d attach.Device, sockets []int) (uint32, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sockets = []int{ok(unix.FcntlInt(uintptr(sockets[0]), unix.F_DUPFD_CLOEXEC, 0))}
	check(os.MkdirAll(filepath.Join(k.sysfs, "nbd0"), 0o755))
	for name, text := range map[string]string{"backend": d.Backend, "size": fmt.Sprint(d.Export.Size / 512), "ro": "0"} {
		check(os.WriteFile(filepath.Join(k.sysfs, "nbd0", name), []byte(text), 0o644))
	}
	return 0, nil
}

func (k *kernel) Reconfigure(_ uint32, _ attach.Device, socket int) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.sockets == nil:
		return attach.ErrGone
	case !k.interrupted:
		return attach.ErrAlive
	}
	k.sockets, k.interrupted = append(k.sockets, ok(unix.FcntlInt(uintptr(socket), unix.F_DUPFD_CLOEXEC, 0))), false
	return nil
}

func (k *kernel) Disconnect(uint32) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, fd := range k.sockets {
		unix.Close(fd)
	}
	k.sockets = nil
	return nil
}

func (k *kernel) Connected(uint32) (bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.sockets != nil, nil
}

func (k *kernel) Dead(context.Context, uint32) (<-chan struct{}, error) { return nil, nil }

func (k *kernel) Changed(context.Context, uint32) (<-chan struct{}, error) { return nil, nil }

// waits reports whether the device has not been reconnected since the last restart.
func (k *kernel) waits() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.interrupted
}

// bench is a host with a volume, whose server can be restarted.
type bench struct {
	*Client
	t      *testing.T
	admin  *admin.Client
	kernel *kernel
	host   *attach.Host
	server *Server
	stop   func()
	inUse  bool // flushing fails; changed only while no server runs
}

func newBench(t *testing.T) *bench {
	t.Parallel()
	dir := ok(os.MkdirTemp("", "csi")) // short enough for sockets
	b := &bench{Client: NewClient(dir, nil), t: t, admin: admintest.Start(t, 0).Admin, kernel: &kernel{sysfs: t.TempDir()}}
	b.host = &attach.Host{Kernel: b.kernel, Sysfs: b.kernel.sysfs, Dev: t.TempDir(), Folder: t.TempDir(), Links: t.TempDir()}
	check(os.WriteFile(filepath.Join(b.host.Dev, "nbd0"), nil, 0o644))
	ok(b.admin.CreateVolume(t.Context(), "v", admin.VolumeOptions{Size: 1 << 20}))
	b.start()
	t.Cleanup(func() {
		b.stop()
		b.kernel.Disconnect(0)
		os.RemoveAll(dir)
	})
	return b
}

func (b *bench) start() {
	store, socket, inUse := ok(b.admin.BlockClient()), "unix:"+filepath.Join(b.directory, "nbd.sock"), b.inUse
	catalog := target.NewVolumes(store, ok(b.admin.Conn()).Meta, 0)
	catalog.Share(func() (netip.Addr, error) { return netip.ParseAddr("127.0.0.1") }, 0, slog.New(slog.DiscardHandler))
	frontEnd := ok(target.Start(b.t.Context(), target.Config{Catalog: catalog, NBD: []string{socket}}))
	server := ok(Start(Config{Directory: b.directory, Kind: NBD, Admin: b.admin, Catalog: catalog, NBDServer: socket, Logger: slog.New(slog.DiscardHandler),
		Kernel: func() (*attach.Host, error) { return b.host, nil },
		Flush: func(context.Context, string, bool) error {
			if inUse {
				return attach.ErrInUse
			}
			return nil
		}}))
	b.server, b.stop = server, func() {
		server.Close()
		frontEnd.Close(context.Background())
		store.Close()
		b.kernel.mu.Lock()
		defer b.kernel.mu.Unlock()
		b.kernel.interrupted = b.kernel.sockets != nil
	}
}

// attach attaches the host, and returns the request that this permits.
func (b *bench) attach() Request {
	ok(b.admin.Attach(b.t.Context(), "v", admin.AttachOptions{}))
	r, _, err := Entitlement(b.t.Context(), b.admin, ok(b.admin.Volume(b.t.Context(), "v")))
	return ok(r, err)
}

func (b *bench) await(what string, done func() bool) {
	b.t.Helper()
	eventually.Succeeds(b.t, 2*time.Minute, func() error {
		if !done() {
			return errors.New(what)
		}
		return nil
	})
}

func (b *bench) wantRefused(err error, text string) {
	b.t.Helper()
	if admin.CodeOf(err) != admin.Refused || !strings.Contains(err.Error(), text) {
		b.t.Errorf("got %v, want a refusal with %q", err, text)
	}
}

func TestANewServerTakesOverItsDevices(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	r := b.attach()
	mapped := ok(b.Map(ctx, r))
	b.stop()
	if _, err := b.Device(ctx, r.UUID); admin.CodeOf(err) != admin.Unavailable {
		t.Errorf("without a server: %v", err)
	}
	b.inUse = true
	b.start()
	b.await("the device is not reconnected", func() bool { return !b.kernel.waits() })
	b.wantRefused(b.Unmap(ctx, r.UUID), "in use")
	if again := ok(b.Map(ctx, r)); again != mapped || mapped.Failure != "" {
		t.Errorf("got %v after the restart, and %v before", again, mapped)
	}

	b.stop()
	b.inUse = false
	b.start()
	check(errors.Join(b.Unmap(ctx, r.UUID), b.Unmap(ctx, r.UUID)))
	if _, err := b.Device(ctx, r.UUID); admin.CodeOf(err) != admin.NotFound || ok(b.kernel.Connected(0)) {
		t.Errorf("after unmapping: %v", err)
	}
}

func TestADeviceOfAnEarlierAttachmentIsNeverConnected(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	old := b.attach()
	ok(b.Map(ctx, old))
	b.stop()
	ok(b.admin.Detach(ctx, "v", admin.DetachOptions{Force: true}))
	current := b.attach()
	b.start()
	b.await("the device has not failed", func() bool { return strings.Contains(ok(b.Device(ctx, old.UUID)).Failure, "fenced") })
	if !b.kernel.waits() || ok(b.kernel.Connected(0)) {
		t.Error("the fenced device was reconnected or kept")
	}
	_, err := b.Map(ctx, current)
	b.wantRefused(err, "earlier attachment")

	check(b.Unmap(ctx, old.UUID))
	_, err = b.Map(ctx, old) // a delayed request
	if b.wantRefused(err, "fenced"); ok(b.kernel.Connected(0)) {
		t.Error("a delayed request has left a device")
	}
	ok(b.Map(ctx, current))
}

func TestADeviceWithoutARecordIsNotAdopted(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	r := b.attach()
	ok(b.Map(ctx, r))
	b.stop()
	check(os.Remove(recordPath(b.directory, r.UUID)))
	b.start()
	_, err := b.Map(ctx, r)
	if b.wantRefused(err, "already mapped"); !b.kernel.waits() {
		t.Error("the device was reconnected")
	}
}

func TestAnOverlayLastsAsLongAsItsDevice(t *testing.T) {
	effort.Slow(t)
	b, ctx := newBench(t), t.Context()
	ok(b.admin.Attach(ctx, "v", admin.AttachOptions{ReadOnly: true}))
	r, _, err := Entitlement(ctx, b.admin, ok(b.admin.Volume(ctx, "v")))
	r.Overlay = true
	ok(b.Map(ctx, ok(r, err)))
	if ok(b.host.List())[0].ReadOnly {
		t.Error("the kernel cannot write to the overlay")
	}
	open := func() block.Device {
		d, _, err := b.server.overlays.Open(ctx, "v")
		return ok(d, err)
	}
	data, d := blocktest.Bytes(1, block.Size), open()
	blocktest.Must(t, d, blocktest.Write(0, data))
	check(d.Close())

	b.stop()
	orphan := filepath.Join(b.directory, "from-before-a-reboot"+overlaySuffix)
	check(os.WriteFile(orphan, nil, 0o600))
	b.start()
	b.await("the device is not reconnected", func() bool { return !b.kernel.waits() })
	if d = open(); !bytes.Equal(readAt(t, d, 0, block.Size), data) {
		t.Error("the restart has lost the overlay")
	}
	check(errors.Join(d.Close(), b.Unmap(ctx, r.UUID)))
	if left := ok(filepath.Glob(filepath.Join(b.directory, "*"+overlaySuffix))); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

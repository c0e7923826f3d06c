package target

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/target/forward"
	"pstorage/target/internal/reservation"
	"pstorage/target/scsi"
)

// Share lets other front ends serve the same volumes, where attachments or the attribute
// multi-attach allow that. It is called before anything is opened. Forwarded requests are accepted
// at the address that own returns, and at a port; 0: any free one.
func (v *Volumes) Share(own func() (netip.Addr, error), port uint16, log *slog.Logger) {
	v.ShareThrough(forward.New(forward.Config{Client: v.client, Logger: log, Listen: func() (net.Listener, error) { return listenAtOwn(own, port) }}))
	if port != 0 { // opens it now, so that a conflict shows before a volume needs the port
		v.node.Relay().Address()
	}
}

// ShareThrough is Share with a node of the catalog's client. The catalog closes the node.
func (v *Volumes) ShareThrough(node *forward.Node) {
	v.node = node
	v.open = func(ctx context.Context, path string) (block.Device, error) {
		return v.node.Open(ctx, path, blockstore.OpenOptions{RoomWait: v.roomWait, KeepsLength: true})
	}
}

// ownAddressInterval is how often the port for forwarded requests is checked against the host's
// address.
const ownAddressInterval = 2 * time.Second

// ownListener closes itself when its address is gone and the host has another one. Its user then
// listens again, so that other front ends reach a host that has moved to another network.
type ownListener struct {
	net.Listener
	stop context.CancelFunc
}

func listenAtOwn(own func() (netip.Addr, error), port uint16) (net.Listener, error) {
	ip, err := own()
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", netip.AddrPortFrom(ip, port).String())
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for retry.Sleep(ctx, ownAddressInterval) == nil {
			if present(l.Addr().String()) {
				continue
			}
			if now, err := own(); err == nil && now != ip {
				_ = l.Close()
				return
			}
		}
	}()
	return ownListener{l, stop}, nil
}

func (l ownListener) Close() error {
	l.stop()
	return l.Listener.Close()
}

// SharingFailure returns why other front ends cannot forward requests to this one, or nil.
func (v *Volumes) SharingFailure() error {
	if v.node == nil {
		return nil
	}
	return v.node.Failure()
}

// isUsedElsewhere reports whether another front end has a volume open too.
func isUsedElsewhere(d block.Device) bool {
	f, ok := d.(forward.Device)
	return ok && f.UsedElsewhere()
}

// isAttachedReadOnly reports whether this host's clients may only read a volume.
func isAttachedReadOnly(d block.Device) bool {
	f, ok := d.(forward.Device)
	return ok && f.ReadOnly()
}

// Forwarding is forward.Device.Forwarding for any kind of device.
func (u *volumeHandle) Forwarding() bool {
	f, ok := u.Device.(forward.Device)
	return ok && f.Forwarding()
}

// UsedElsewhere implements scsi.Shared.
func (u *volumeHandle) UsedElsewhere() bool { return isUsedElsewhere(u.Device) }

// Observe implements scsi.Shared.
func (u *volumeHandle) Observe(lu *scsi.LU) (stop func()) { return u.ObserveSharing(lu) }

// ObserveSharing is forward.Device.Observe for any kind of device.
func (u *volumeHandle) ObserveSharing(o reservation.Observer) (stop func()) {
	if f, ok := u.Device.(forward.Device); ok {
		return f.Observe(o)
	}
	return func() {}
}

var _ scsi.Shared = (*volumeHandle)(nil)

package target

import (
	"context"
	"log/slog"
	"net"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/target/forward"
	"pstorage/target/scsi"
)

// Share lets other front ends serve the same volumes, where attachments or the attribute
// multi-attach allow that. It is called before anything is opened. leader returns the address of a
// metadata server. port is where forwarded requests are accepted; 0: any free one.
func (v *Volumes) Share(leader func() string, port uint16, log *slog.Logger) {
	v.ShareThrough(forward.New(forward.Config{Client: v.client, Logger: log, Listen: func() (net.Listener, error) { return listenBeside(leader(), port) }}))
}

// ShareThrough is Share with a node of the catalog's client. The catalog closes the node.
func (v *Volumes) ShareThrough(node *forward.Node) {
	v.node = node
	v.open = func(ctx context.Context, path string) (block.Device, error) {
		return v.node.Open(ctx, path, blockstore.OpenOptions{RoomWait: v.roomWait, KeepsLength: true})
	}
}

// listenBeside opens a port at the address from which this host reaches a metadata server. That is
// in the back network, if the cluster has one.
func listenBeside(server string, port uint16) (net.Listener, error) {
	probe, err := net.Dial("udp", server) // selects a route, and sends nothing
	if err != nil {
		return nil, err
	}
	defer probe.Close()
	local := probe.LocalAddr().(*net.UDPAddr)
	return net.Listen("tcp", (&net.TCPAddr{IP: local.IP, Port: int(port), Zone: local.Zone}).String())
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
func (u *volumeHandle) Observe(lu *scsi.LU) (stop func()) {
	if f, ok := u.Device.(forward.Device); ok {
		return f.Observe(lu)
	}
	return func() {}
}

var _ scsi.Shared = (*volumeHandle)(nil)

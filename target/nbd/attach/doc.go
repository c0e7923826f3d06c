// Package attach maps exports of NBD servers to block devices of this host, /dev/nbdN, with the
// Linux kernel's own client.
//
// # DESIGN
//
// This package does the handshake with the server (package nbd). Then it hands the sockets to the
// kernel (Kernel, generic netlink: linux/nbd-netlink.h), which does everything else: requests do
// not pass through this process.
//
// Map stays with a device as its supervisor while the device is mapped. A connection ends when the
// server was restarted, has moved or was cut off. The kernel then holds the device's requests back.
// The supervisor gives it a new connection to any of the servers named, and the kernel sends the
// unanswered requests again. That is safe because servers keep no acknowledged data to themselves:
// it is in the cluster. Requests fail if there was no connection for the device's dead-connection
// timeout. If a host disappears silently, the kernel's TCP notices it (keepalive, and a limit on
// how long data may stay unacknowledged).
//
// A request that was sent first must not take effect after it was sent again: it may still lie in a
// buffer of a server that was stopped, or wait there for the cluster. So each connection has an
// identity. With a new connection, the server first ends those that it replaces, and waits for
// their requests (nbd.Session). By that the server also recognizes a client that may not have heard
// of writes lost meanwhile. A supervisor knows which of its connections have ended, since it keeps
// their descriptors. A supervisor that has found the device already mapped replaces all connections
// that the record names.
//
// The supervisor may die, or be killed and started again, while the device works on. The next Map
// of the same volume finds the device by its backend identifier in sysfs (/sys/block/nbdN/backend)
// and takes it over. A record of each device (Folder) says what is mapped, for List and Unmap.
// Links in Links lead from the volume's name to the device and its partitions. Records and links
// are hints: the kernel's answer decides. Before Linux 5.14 the kernel only tells whether a device
// is still the one that the record was made for (Host.instance).
//
// The record has a second copy under /dev, so that a full or missing /run neither holds up a device
// nor leads it to other data (record.go).
//
// A device whose servers' hosts are detached from the volume is ended instead of reconnected, so
// that its requests fail at once and cannot take effect after a later attachment (fence.go). So
// is a device whose name has passed to another volume, or whose volume was rolled back.
//
// The supervisor learns of a new size through a long poll of the server. It gives it to the device
// in a call of its own, while all connections work (grow.go).
//
// In a full cluster, the server does not answer writes that need space. The kernel then ends their
// connection and sends them again, for as long as the supervisor replaces the connection.
//
// A Local has none of that (local.go). Its server is a process of this host that keeps data to
// itself until a flush, so no other can take its place. It has one connection, a socket pair, which
// the kernel never gives up. When the server dies, Watch ends the device, and its requests fail.
//
// Invariants:
//   - The kernel gets a connection for a device only if its export has the name, the volume ID,
//     the contents, the mode (read-only or not) and at least the size of the one mapped.
//   - The kernel gets a connection only after a copy of the record names it.
//   - The kernel gets a new size only while requests are being answered, and never together with a
//     connection: it may wait for all requests first.
//   - A device that is in use (mounted, or open exclusively) is unmapped only by force. Before a
//     device is unmapped without force, everything written is flushed.
//   - On a host, one device maps a volume, and has one supervisor: Map holds a lock on the volume's
//     record.
package attach

// Package datapath maps volumes to block devices for the CSI driver's node service. It runs in a
// process of its own, so that the driver can restart without interrupting I/O.
//
// # DESIGN
//
// A Server is a front end for its host. A Client controls it with JSON over HTTP on a Unix socket.
// Both use one directory, which must be empty after a reboot and must otherwise outlive them. It
// holds the socket and a record for each device.
//
// There are two kinds of devices. NBD devices belong to the kernel, which holds their requests
// while the server restarts, and a new server takes them over. Loop devices are for kernels without
// NBD. Each is backed by a file that the server provides through FUSE, so it fails with the server.
//
// A read-only volume can have an overlay, which is a local file that takes the device's writes.
// The kernel replays a journal into it. Each host has its own, so readers need neither coordination
// nor free space in the cluster.
//
// Invariants:
//   - A device belongs to one generation of one attachment. It is connected to its volume, at first
//     and after each interruption, only if that attachment still exists after the volume has been
//     opened. So the cached writes of a fenced host never take effect.
//   - A record is written before its device is created, and deleted after the device is gone.
//   - An overlay is created before its record, and deleted after it.
//   - The server never opens its own devices. A process that waits for itself cannot be killed.
//
// # Format of an overlay
//
// The file UUID.overlay is a sequence of slots, one for each block that was written:
//
//	0         1                            8                                4104
//	+---------+----------------------------+--------------------------------+
//	| sectors | block number, u56 LE       | data of eight sectors          |
//	+---------+----------------------------+--------------------------------+
//
// Bit n of the first byte says that sector n was written. A slot without any is unused, and the
// last slot may end after its last written sector. The header is written after the data, so a crash
// of the process loses only unacknowledged writes. Nothing is synced, because no device outlives a
// reboot.
package datapath

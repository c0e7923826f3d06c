// Package nvme serves targets as NVMe subsystems over TCP (NVMe 1.4, NVMe over Fabrics 1.1). It has
// only the transport and the command set. Descriptions and access rules come from package san,
// reservations from package reservation, and claims from package claim.
//
// # Structure
//
// A connection is a queue. A host's admin queue creates a controller, to which it then connects its
// I/O queues. A controller has a namespace for each LUN that its host may see. While the server
// owns the subsystem, each namespace has a path to its unit, which is the open volume that all
// share.
//
// # A command
//
//  1. The queue's reader parses as many PDUs as one system call brings.
//  2. A command gets a buffer and its data. It is parked while it has to wait for memory, for its
//     volume or for an earlier write, and the reader checks it again when it is woken.
//  3. The reader submits the commands that are ready in one batch.
//  4. The goroutine that completes them sends the replies without blocking. If the socket is full,
//     a new goroutine sends the rest.
//
// # Invariants
//
//   - A write that a host has given up never overwrites newer data (rule NVMe).
//   - A namespace never leads to other data than its host has identified (namespace.go).
//   - A namespace is missing from the list only if its host has no access, or has to forget it. A
//     volume that cannot be opened stays listed, because Linux would remove the device.
//   - Errors that may pass are path errors, after which hosts retry without a limit.
//   - A read or write in steady state allocates nothing.
//
// # Locks
//
// In the order in which they are taken:
//
//	Server.updating   held to look a subsystem up and apply the result
//	unit.saving       held while reservations are changed and saved
//	Server.mu         subsystems, controllers, namespaces and events; reads and writes avoid it
//	unit.mu           the reservations in force, and the commands at the volume
//	outbox.mu, pool.mu
package nvme

// Package target serves the cluster's volumes to clients. Volumes is the catalog of the volumes,
// and keeps those open that are in use. A Daemon serves a catalog over NBD and iSCSI.
//
// # DESIGN
//
// Invariants:
//   - A process opens a volume at most once, and all front ends and connections share it. It opens
//     the volume a second time only if the first has lost its lease, and can do nothing any more.
//   - A volume that is in use is not closed. After its last user has gone it closes a little later.
//     So a client that connects again, or asks for one thing after the other, does not make the
//     lease change hands each time.
//   - A snapshot is a shared device too, read-only, whatever names it is opened by. It needs no
//     lease, so any other client may hold that of its volume.
//   - A caller that waits for a volume to open can stop waiting without failing others that wait.
//
// Goroutines: Volumes has one for each volume that is being opened, and those of the timers that
// close volumes. Daemon has one for each listener.
//
// Registered targets have an iSCSI and an NVMe server of their own, beside the one for volumes.
// Only these serve the volumes of their LUNs (LUNs), and each target has its own addresses (package
// registry).
//
// Locks: Volumes.mu guards all shared volumes. It is never held while a volume is opened or closed.
package target

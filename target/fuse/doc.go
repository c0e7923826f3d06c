// Package fuse shows a namespace of files (blockstore/files) to the programs of this host, as a
// file system that the kernel mounts.
//
// # DESIGN
//
// The server translates: each request of the kernel is one call of the namespace. The kernel's
// number of a node is the cluster's own, which is never given again. So a file that another host
// renames is still the one that was meant. If it is gone, ESTALE has the kernel resolve the path
// again.
//
// Invariants:
//   - The kernel caches no data. It passes every read and write on (direct I/O), so nobody reads
//     what another host has replaced. Only memory maps, sendfile and splice have pages, which are
//     dropped when another host may have written (pagecache.go).
//   - No error of the namespace reaches the kernel as ENOSYS.
//   - Names and attributes may be as old as validity, but for the attributes of disks.
//   - This process never uses its own mount: whoever does waits for it, and it would wait for
//     itself for ever. Another process unmounts.
//   - If this process ends, the kernel ends the connection. Requests fail with ENOTCONN then; none
//     waits for a server that is gone.
//   - A request ends before its time only if the program that waits for it is being killed (call).
//   - Locks are the kernel's, and so this host's alone. The lease on a volume keeps other hosts
//     away.
//
// A mount shows some nodes that the cluster does not have (extended): the snapshots of a folder's
// volumes in .snapshots, and files about the mount in .pstorage.info. They can only be read.
//
// Goroutines: go-fuse's, at least one for each request under way, and one in call for each request
// that waits in a way that a signal can end.
//
// Locks: system.mu guards the open files and folders, and is never held during a call of the
// namespace. openFolder.mu orders those who read a folder by one handle.
package fuse

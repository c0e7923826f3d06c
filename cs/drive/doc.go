// Package drive finds out what is on a host's disks and who uses them, and prepares a disk for a
// chunk server. It reads and writes partition tables and file systems with the host's own programs:
// wipefs, blkid, partx, sfdisk and mkfs.
//
// # DESIGN
//
// Invariant: a disk is written only through a Claim. The kernel grants that only if the disk is not
// in use, and it lasts from the inspection to the formatting. So what is destroyed is what the
// caller has seen. Formatting also needs a gate.Permit for that content. Only a Growth, which
// destroys nothing, writes to a disk that is in use.
//
// Invariant: wherever preparing is interrupted, the disk is found empty, unfinished or prepared
// afterwards, unless the data that it had before are still there. The name of the partition tells
// the last two apart:
//
//	step                       afterwards
//	both ends are zeroed       empty, or with the rest of its old data
//	the table is written       unfinished: the partition is named NAME-unfinished
//	the file system is made    unfinished
//	the partition is renamed   prepared
//
// Each step is flushed before the next one. An unfinished disk on which somebody has put files
// since counts as a disk with data.
//
// A Claim holds flock(2) on the whole disk, which keeps udev and this host's other claims waiting.
//
// Invariant: of several hosts that have inspected a shared disk, at most one formats or mounts it.
// A claim reads the holder's mark before its inspection, and reserves the disk before its first
// write. That fails if the mark has changed. The package's only goroutine renews the mark until
// Release. A mark that is not free is taken over once it has not changed for 5 s, so a holder
// confirms its reservation between its steps. A layout that Prepare has not written has no place
// for marks, and is mounted without a reservation.
//
// # Format
//
// The root directory of a file system has the extended attribute trusted.pstorage.owner. It is on
// the disk, outside of the file system's journal, before the owner's servers can see the mount:
//
//	+------------------------------+-------+--------------------------+
//	| host ID, 16 hex digits       | space | host name, may be empty  |
//	+------------------------------+-------+--------------------------+
//
// The 4 KiB block at 24 KiB of a disk has the mark of the last contender, and the next block that
// of the holder. A mark is text that is padded with zeros. Its fields are separated by spaces:
//
//	+----------------------+----------------------+-------+---------------------------+
//	| pstorage reservation | wanted, held or free | nonce | boot ID:device:inode of   |
//	|                      |                      |       | the locked device file    |
//	+----------------------+----------------------+-------+---------------------------+
package drive

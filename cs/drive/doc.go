// Package drive finds out what is on a host's disks and who uses them, and prepares a disk for a
// chunk server. It reads and writes partition tables and file systems with the host's own programs:
// wipefs, blkid, partx, sfdisk and mkfs.
//
// # DESIGN
//
// Invariant: a disk is written only through a Claim. The kernel grants that only if the disk is not
// in use, and it lasts from the inspection to the formatting. So what is destroyed is what the
// caller has seen.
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
// The package has no goroutines. A Claim holds flock(2) on the whole disk, which keeps udev and
// other claims waiting.
package drive

// Package hotplug makes, starts and stops the chunk servers of disks that are plugged in and
// pulled.
//
// # DESIGN
//
// Invariant: a disk is formatted only if the configuration selects it, nobody uses it, and it is
// empty or has an unfinished preparation of this package. That is decided once, when the disk
// appears or the daemon starts. So a disk that the administrator wipes for another purpose is not
// taken from under their hands.
//
// Invariant: a chunk server is stopped before its disk is unmounted. Its folder is on the disk,
// below the mount point, and the mount point is immutable. So it cannot write to the file system
// below.
//
// The daemon keeps no state of its own: a disk's label says that it is meant for hot plugging, and
// the name of its mount point is the UUID of its file system or LUKS header. Every step can be
// repeated, so after a crash the daemon examines the disks and continues with each.
//
// One goroutine compares the kernel's list of disks with the known ones, after each uevent and
// every two seconds. It reads only sysfs. Each disk has a goroutine of its own, so one that hangs
// holds up no other. Another goroutine reads uevents, and each chunk server that is a child has
// one, as has each disk that is reported as locked or cloned.
package hotplug

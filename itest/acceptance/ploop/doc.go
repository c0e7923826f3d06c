// Package ploop tests ploop disks with a real kernel, NFS and libvirt.
//
// # Requirements
//
//   - guest-ploop, ploop-libvirt: ploop disks work with the kernel's NBD client and with libvirt's
//     storage driver.
//   - ploop-nfs, ploop-nfs-moved: An NFS share keeps its writes and locks through planned moves and
//     a host failure.
//   - ploop-fio: A ploop disk reaches 80% of the performance of a mapped volume.
//   - ploop-power: All snapshots pass e2fsck after -cuts (20) interrupted operations.
//
// The libvirt test needs libvirt-daemon and libvirt-clients.
package ploop

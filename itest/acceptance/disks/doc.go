// Package disks tests hot-plugged disks, encryption and hwflush-check in a guest.
//
// # Requirements
//
//   - hwflush: Across power cuts, hwflush-check passes a disk that honors flushes and detects one
//     that ignores them.
//   - hotplug: A disk that is attached, removed, and reattached is in service within a minute and
//     keeps its data.
//   - encryption: No marked string is on an encrypted disk. After a power cut during a key
//     rotation, the exported key recovers the data on a new system disk. Encrypted disks are not
//     erased while they have a member, grow, are not mounted under another host ID, and are freed
//     by "host clean".
//   - encrypted-setup: init and join encrypt the disks and the metadata, which unlock unattended at
//     boot after a key rotation. stat names a locked disk.
package disks

// Package hypervisor tests a host that both stores volumes and uses them through its page cache.
//
// # Requirements
//
// A guest with 512 MiB of memory runs all daemons, and uses their volumes through its page cache.
//
//   - guest-writeback-nbd: A buffered write of five times the memory never stalls for 30 s, and the
//     data verifies.
//   - guest-writeback-iscsi, -loop, -ploop: The same holds for a write of the size of the memory.
//   - guest-receivers: While the kernel is slow to create threads, every connection of a new device
//     gets a receiver.
//   - guest-many-disks: 260 kernel devices are mapped at once, and each has its own data.
//   - guest-full-cluster: PostgreSQL and a buffered writer wait for 15 minutes in a full cluster,
//     in which reads work. After a disk is added, they continue without an error or a lost commit.
package hypervisor

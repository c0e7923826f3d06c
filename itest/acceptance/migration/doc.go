// Package migration tests live migration and fencing with QEMU and libvirt.
//
// # Requirements
//
// Two hosts with their own targetd join a cluster that requires authentication. A guest boots from
// a volume, and writes and verifies numbered blocks. Its pauses are measured from outside.
//
//   - live-migration: QEMU migrates the guest -migrations (10) times without an error or a pause
//     over 1 s. The lease follows each time, and the last destination reaches 90% of a local
//     holder's IOPS.
//   - libvirt-migration: The commands of the migration guide recover the guest from a host failure,
//     and migrate it within the same pause limit. virsh uses Unix sockets instead of SSH.
//   - vhost-user-blk: A guest with two queues verifies its root file system through -migrations
//     (10) migrations, each followed by a restart of targetd, and through a restart while it is
//     paused. Discard, write zeroes, resizing and a read-only snapshot work.
//   - frozen-host: A frozen host that was detached by force wakes up and changes nothing, even
//     after its targetd restarts. As a control, its guest must overwrite data once the host is
//     attached again.
//   - mount-migration, mount-libvirt: Synced files survive -migrations (10) live migrations and a
//     host crash.
//
// The libvirt tests need libvirt-daemon and libvirt-clients.
package migration

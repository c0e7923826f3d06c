// Soak runs file systems and databases on a cluster that resembles production, while it operates on
// their volumes and breaks hosts and disks. It needs root.
//
//	go run ./itest/soak -duration 1h
//	go run ./itest/soak -permanent
//	go run ./itest/soak -hosts 7 -encoding 4+2
//	go run ./itest/soak -guests postgres -steps rotate:50,reboot:4
//
// # Checks
//
// "make soak" runs four hosts with three disks each, with authentication and default settings. Its
// guests run PostgreSQL on ext4, SQLite on XFS, and a qcow2 image on ext4. The disks are in memory.
// An iSCSI initiator and an NVMe host that never flush, like ESXi, must find every acknowledged
// write after each failover. The subsystem has a path through each host, and high availability.
//
//   - Operations on a volume: rotate (snapshots), rollback, clone, trim, migrate, backup,
//     backup-directory, trash, mirror (to a second cluster, for the rest of the run).
//   - Faults: reboot, kill-disk, power-cut (one host), blackout (all hosts), fill, damage (sectors
//     of chunk files on one host).
//   - Faults that stay, with -permanent: lose-host, lose-disk (in a blackout), strand-leader (cut
//     off from one host).
//
// Every restarted guest, clone, mirror, and restored volume must have all committed transactions,
// and pass the checks of its file system and application. No snapshot may change, and no guest may
// pause for 30 s. At the end, all replicas must have the same bytes, and deleting the volumes must
// free all space. During fill, a clone must take discards and reads, and a write to it must wait
// instead of failing.
//
// During and after each fault, the soak compares stat with the disks, allowing 20 s for detection.
// While the cluster says healthy, every block must be readable, and every chunk without a pack must
// have all its replicas on different running hosts. damage also destroys a block that has one
// replica, and stat must name its volume.
//
// A fault that stays ends only after snapshots, a clone and a migration have worked without the
// machine, all replicas are rebuilt, and stat names nothing else. The offline timeout is 20 s then.
//
// A seed repeats the steps, but not their timing. A 4+2 scheme needs seven hosts to rebuild after a
// failure.
//
// # DESIGN
//
// Invariant: every transaction that a guest has reported as committed is in its volume, and in
// every later snapshot, clone and backup. Only a rollback takes transactions back.
//
// One goroutine runs the steps (operations.go, faults.go), while the guests write without pause.
// The test runs in mount and PID namespaces of its own, and leaves no mount or process behind.
package main

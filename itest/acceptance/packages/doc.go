// Package packages tries the deb and the rpm as administrators use them: on three hosts with a
// fresh Debian and a real systemd, while a LUN and a volume are in use.
//
// # Requirements
//
//   - packages-deb, packages-rpm: Three Debian 12 containers install, upgrade under load, and purge
//     the package. dnf and SELinux are not covered.
//   - jobs: Containers with loop disks install the deb, and run init and join. While the guests of
//     the soak test and an initiator of an HA target verify their data, they service a host,
//     replace, add, remove, grow, move and forget disks, and reinstall, add, retire and rejoin a
//     host, with no pause over 2 s. A host then dies, and is removed and cleaned. Most commands are
//     killed repeatedly. Finally, shutdown stops the cluster, all hosts lose power, and the host
//     with the target boots last, with no failover.
//   - packages-host: One of three hosts is a Debian 12 guest that boots systemd. Its chunk servers
//     use an NVMe disk with 4 KiB sectors, a logical volume and an encrypted disk. PostgreSQL runs
//     on its own multipath LUN and a mapped volume, mounted as the manual says. A reboot, an
//     upgrade and a power cut cause no failed unit, timeout or lost commit, and the host boots
//     while the cluster is down. The cluster has no certificates, and the guest needs a processor
//     to itself.
//   - packages-release: A released version's "make install" migrates to the deb under load.
//
// The tests need root, mmdebstrap and systemd-container.
//
// # DESIGN
//
// Invariant: packages are installed only in roots that the trial has made, never on this machine.
//
// Each host is a container (systemd-nspawn) in a network namespace of the harness. The initiator is
// in a fourth namespace, and fio reaches the second host by a unix socket in its root.
//
// Goroutines: one for each host while all of them do something at once, and those of the load.
package packages

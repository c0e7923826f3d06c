// Package clients tests libiscsi and the kernel's iSCSI, NVMe and NBD clients, also through
// failovers.
//
// # Requirements
//
//   - guest-iscsi, guest-nbd: An ext4 file system survives trim, fsck, and reattachment.
//   - guest-lun: After a LUN number is reassigned, no write reaches the new volume until the guest
//     logs out and in again.
//   - guest-multipath: No data is lost when one or both paths fail, and both paths return to use. A
//     stall may exceed the kernel's 20 s timeout, or a total outage, by at most 8 s.
//   - alua: With paths through three routed hosts, ext4 and SQLite verify through ten failures of
//     the owner. No request fails or exceeds 15 s, a fenced owner writes nothing, and reservations
//     hold. GUEST_DEBIAN selects the clients.
//   - nvme: The same with the kernel's NVMe/TCP driver, its multipath and nvme-cli, on each
//     release of -debian. Writes of 1 MiB verify, with and without digests.
//   - guest-bond: Three hosts with VLANs on an active-backup bond, and guests on a bridge, survive
//     pulled cables, a restart, a drain and a failover. No request takes over 15 s.
//   - guest-map: A volume mapped with pstorage-nbd survives server crashes, a 25 s partition, and
//     resizing. It cannot be mapped twice or unmapped while mounted.
//   - guest-reservations: Two guests observe reservation types 1, 3, and 5. No preempted write
//     arrives after PREEMPT AND ABORT completes.
//   - guest-failover, guest-failover-multipath: The failover limits hold with one path and with
//     two.
//   - guest-failover-reservations: Reservations hold while the target moves or its host fails.
//   - guest-failover-mount: A mounted ext4 file system fails over with its addresses. Synced files
//     survive, the old host writes nothing back and retains no parts, and fsck is clean.
//
// # Failover
//
// The failover test runs three HA hosts with separate cluster and initiator networks. An initiator
// continuously writes and verifies a block. Each event selected by -kinds is applied -rounds (3)
// times to the host that serves the target. The maximum stalls are:
//
//   - The host loses power: 5 s, or 7 s if it ran the leader.
//   - targetd is killed and restarted, or suspended for 30 s: 5 s.
//   - The host loses either network, in one or both directions: 5 s, or 7 s if it ran the leader.
//   - The host's switch port drops full-sized frames (one round): 25 s.
//   - The target is moved -moves (100) times: 1 s.
//   - All daemons are restarted, one host at a time: 1 s.
//
// No request may fail, the initiator must keep its reservation, and two hosts must never answer ARP
// requests for the target's address at the same time.
//
// # iSCSI conformance
//
// The conformance test runs the 230 tests of libiscsi 1.19 (iscsi-test-cu) through two portals.
// Each runs in its own process against the LUN type that it needs. All must pass, with these
// exceptions:
//
//   - iSCSITMF.LUNResetSimpleAsync: Fails. It asserts success before sending the request, so no
//     target can pass. Later libiscsi versions fix this.
//   - Sanitize.CryptoErase, Readonly, Reservations: Skipped. There is no encryption key to erase.
//     The OVERWRITE and BLOCK ERASE parts pass.
//   - WriteSame10.ZeroBlocks, WriteSame16.ZeroBlocks: Skipped. Accepting a zero block count would
//     enable WriteSame10.UnmapUntilEnd, which contradicts the standard by expecting zeros after
//     UNMAP with nonzero data.
//
// Sanitize.Reset takes over a minute and needs a disk of at least 600 MiB, so that the overwrite is
// still running after four seconds. On 512e disks, GetLBAStatus.UnmapSingle fails because it
// queries one block and expects the status of another.
package clients

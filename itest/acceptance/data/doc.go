// Package data verifies data through crashes, faults and power cuts, and measures recovery, free
// space and the read cache.
//
// # Requirements
//
//   - copy: Images are unchanged after a round trip over NBD and iSCSI.
//   - fio, fio-kill: fio verifies its data. No request exceeds 2 s when a chunk server is killed.
//   - crash: Every acknowledged write survives repeated kills of the whole cluster.
//   - power: Flushed data survives power cuts to a guest that runs the whole cluster. At every
//     third boot, one disk stays away. The volume must then serve without it: with a write cache
//     after the offline timeout, and without one sooner and with every write. "acknowledge-loss
//     --continue" is run only if stat reports an unlimited wait. One boot earlier, a chunk server
//     is killed as soon as all chunks can be read. Repeated reads agree, and replicas are
//     identical.
//   - resync: A returning server receives at most twice the data that it missed.
//   - recovery: A rebuild reaches 60% of the throughput of cp between the same directories.
//     Concurrent 4 KiB writes keep over half of their rate.
//   - durable: Flushed 4 KiB writes at queue depth 1 reach 3,000 per second with journals. A plain
//     file and a minimal TCP relay provide baselines.
//   - space: Deleted, trimmed, and zeroed data is returned as free space.
//   - cache: A warm read cache is ten times as fast as a 1 Gbit/s link.
//   - guest-map-cache: Cached reads need no network. The cache survives an unmap and is discarded
//     after a crash.
//
// Replicas count as identical if cs-check finds no corruption, every chunk has the required number
// of in-sync replicas, and "cs-dump --sums" reports the same checksum for each.
//
// # Faults
//
// The faults test runs three metadata servers (-mds) and five chunk servers with replicas=3:2 for
// the duration given by -faults (2m). Every 10 s, it kills, suspends, partitions, or throttles one
// daemon for -hold (6.5s). Meanwhile, fio writes and verifies data, and a probe measures stalls.
// -kinds selects the faults, and -seed reproduces their order.
//
// The test requires no I/O errors, mismatches, or unexpected exits. Afterward, all replicas must be
// identical, with none degraded or unverified. Stalls are limited to 1 s for a killed chunk server,
// 5 s for a killed leader, and 8 s for other faults. Each stall is attributed to the fault that it
// overlaps most. On a slow machine, a stall can include the resynchronization that follows the
// previous fault.
package data

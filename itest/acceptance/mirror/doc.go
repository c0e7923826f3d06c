// Package mirror tests replication between two sites, with faults.
//
// # Requirements
//
// mirror runs two clusters in network namespaces, joined by a link of 20 Mbit/s. During each
// measured transfer, the link is cut for 2 s after every 4 s, by TCP resets or by dropping all
// frames. The test forces a failover in the middle of a transfer, fails back after a split brain,
// fails over as planned, and fails back without divergence. It compares every byte after each step,
// including the diverged snapshots. The bytes on the wire may exceed the changed data by 10%, plus
// 2 MiB for each connection.
//
// mirror-faults gives each site three hosts, each with a metadata server, a chunk server, and a
// front end. The clocks of one site are 400 days ahead. After each scenario, replication must
// resume without a command, and a clone at the secondary must have the primary's data. -kinds
// selects scenarios.
//
//   - sender-killed, receiver-killed: A host is disconnected and killed during a transfer, and
//     stays down until that is complete.
//   - leaders-in-transfer: Both leaders are killed during a transfer.
//   - leaders-in-failover: Both leaders are killed during demote, and again just before promote.
//     Neither command may fail.
//   - secondary-full: The secondary's disks fill during a transfer. Both sites must show the
//     reason.
//   - secondary-full-promoted: The full secondary is promoted by force, and must have its last
//     complete snapshot.
//   - clock-jumps: All hosts restart three hours ahead during a transfer, and later with their
//     usual time.
//   - ca-rotation: Both sites rotate their CAs while transfers run.
//
// A host with a wrong clock runs a copy of the program in which time.Now is patched, so this test
// needs amd64.
package mirror

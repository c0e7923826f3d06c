// Package stress exposes a target to the worst networks and initiators: login storms, unfinished
// logins, connections dropped in the middle of transfers, aborts and resets under load, slow
// readers, and garbage. Meanwhile it verifies data. Afterwards the process must use no more
// resources than before.
//
// # Requirements
//
// These tests run against two instances of "pstorage up", one built with the race detector. That
// build requires gcc unless "-raced FILE" supplies a binary.
//
//   - logins performs -logins (10,000) logins, eight at a time. It mixes discovery, CHAP, invalid
//     credentials, abandoned logins, and session reinstatement. Unauthorized logins must fail, and
//     replaced sessions must end.
//   - abuse runs I/O for -abuse (10m) while other sessions reset LUNs, disconnect, read slowly, and
//     send malformed data. Acknowledged writes must persist, and unacknowledged sectors must keep a
//     stable value. COMPARE AND WRITE must be atomic, and every abort and reset must receive a
//     reply. -seed reproduces the requests but not their timing.
//
// The logs must contain no race, panic, or error, and goroutines and open files must not leak.
// After garbage collection, the normal build may have grown by at most 8 MiB of heap and 64 MiB of
// resident memory.
//
// # DESIGN
//
// Invariants of the verified data (region): a sector holds the last acknowledged write, or a later
// one that was aborted, cut off or not answered. A write has ended when its answer has arrived,
// when the target has answered a task management function that aborts it, or when its session was
// reinstated. The target promises that the write changes nothing after that. Once a sector was
// read, it must not change without a write.
//
// Goroutines: one for each initiator. It owns its session, its region and its random numbers. They
// share only counters (Counts, atomic).
package stress

// Package console has the trials of the web console: a newcomer's first minutes, pictures of the
// states that matter, and the limits with 10,000 volumes.
//
// # Requirements
//
//   - console-newcomer: Starting from the link that up prints, the test creates a volume, boots a
//     guest, takes a snapshot, and rolls back within five minutes.
//   - console-states: An open page updates to match stat for a healthy cluster, an offline server,
//     blocked writes, a full cluster, 1,000 volumes, an expired session, and lost quorum. The test
//     requires root.
//   - console-scale: With 10,000 volumes, each page takes less than 100 ms and 300 kB.
//
// The first two tests require Chromium and certutil (libnss3-tools).
//
// # DESIGN
//
// Each trial starts a real cluster, and uses the console as a person does, in Chromium. Whenever it
// takes pictures it also checks what a program can: no page is wider than the screen, every control
// has a name for screen readers, and no script has failed.
package console

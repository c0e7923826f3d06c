// Package report makes reports for those who look for a fault: each daemon one about itself, and
// an administrator's command (make-report) one of the whole cluster.
//
// # DESIGN
//
// A daemon's report (Process.Write) is a tar archive, compressed by gzip:
//
//	daemon.json        which process it is; always first
//	log.txt            the last lines that it has logged
//	goroutines.txt     what it does now
//	metrics.txt        its metrics
//	state.json         only of metadata servers
//	host/machine.txt   kernel, load, memory, pressure
//	host/journal.txt   what the system's journal has of all daemons of the machine
//	host/kernel.txt    what it has of the kernel
//
// In the report of the cluster, what is below host/ is there once for each machine.
//
// An administrator gets it in one of three ways: through a socket on the same machine, which works
// without the metadata servers; from a metadata server itself; or through the leader, which all
// daemons attend.
//
// Invariants:
//   - Nothing in a report is secret or of the users' data: it is made of what is named above, and
//     none of these has keys, passwords, the daemon's environment or contents of its memory.
//   - A report takes bounded time and room: each part has a limit, and daemons that do not answer
//     are named instead.
//
// Goroutines: one for each daemon that attends the leader, one for its socket; both end with their
// context. A third one sends a report. Gather has a few that fetch reports, and waits for
// them.
package report

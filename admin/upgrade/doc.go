// Package upgrade decides whether a running cluster can spare a daemon, and restarts the daemons of
// a host by that decision.
//
// # DESIGN
//
// Invariant: a daemon is stopped for an upgrade only while a majority of the metadata servers stays
// up without it, every chunk has all of its replicas, and no other host is restarting a daemon.
//
// The decision (check.go) is a function of what the leader reports (cluster.go). Two hosts that
// read the same report would both go ahead, so a host takes the cluster's upgrade lock (lock.go),
// decides again, and keeps the lock until the leader has had the time to notice the restart
// (restart.go).
//
// The package uses only requests that the previous release answers, since it runs while the
// metadata servers still have that version.
//
// There are no locks within the process. Goroutines only ask the metadata servers whether they run.
package upgrade

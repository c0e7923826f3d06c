// Package consensus runs the Raft node of a metadata server. It knows nothing of the server's gRPC
// services; all that it needs is in [Config], [Service] and [Peers].
//
// # Design
//
// A [Node] owns Raft, the log and the state machine. The guarantees that the Raft library lacks are
// added in its [Transport], through which every message passes:
//
//   - A server whose disk fails or hangs stops sending, so that the others elect a new leader.
//   - A restarted server cannot lead until its log is known to be complete ([Prover], R14).
//   - A leader proves its leadership by heartbeats, without waiting for its disk ([Term], R16).
//   - Only Raft's main loop changes the term, yet a follower answers heartbeats while its disk is
//     busy.
//
// [Node.Follow] runs the server's [Service] for each [Term] in which the node leads.
// [Node.TransferLeadership] replaces the library's transfer, which can block a leader for good.
// [History] compares the log with the positions that other servers report. [Routes] reach members
// whose new addresses have not been committed yet.
//
// # Goroutines
//
// Besides those of Raft, one goroutine filters incoming requests and one watches for the loss of
// the leader. Both end when the node is closed.
package consensus

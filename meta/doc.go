// Package meta is the metadata server: a member of the Raft group that knows volumes, chunks and
// servers. It runs Raft and the listeners, and answers clients while it leads.
//
// # Directory
//
//	mds.json        identity of this server (datadir_identity.go); written last
//	peers.json      client addresses of the other metadata servers in the last run
//	addresses.json  addresses of metadata servers that have moved, until Raft's configuration has
//	                them (package consensus)
//	removed         exists once the server has learned that it was removed from the cluster
//	raft.db         the Raft log and Raft's own values (package raftstore)
//	snapshots/      Raft's snapshots of the state machine
//	fsm.db          the state machine (package fsm): recreated at each start from the newest
//	                snapshot and the log
//	lock            held by the process that runs
//	protection.json who may connect to the cluster, as the state last said (auth_protection.go)
//	networks.json   the cluster's networks, as the state last said (datadir_networks.go)
//	console.pem     the web console's certificate and key (console.go)
//	secret.key      the key that the secrets of accounts are sealed with (datadir_key.go), mode 0600: in the
//	                folders of metadata servers, and nowhere else
//
// # Where to look
//
//	server*.go    start, stop, leadership, listeners and metrics; Raft is in internal/consensus
//	datadir_*.go  the server's directory
//	members*.go   the list of metadata servers
//	auth_*.go     machines, certificates, tokens and rights
//	calls*.go     one row for each call: its roles, command, replay, event and tenant check
//	rpc*.go       what every call passes through: request IDs, replays, events
//	router.go     the gRPC services, which pass calls to the leader
//	offline*.go   dump, recovery and new addresses for a stopped server
//	console.go    what the web console gets from the server
//
// # Who answers
//
//  1. Raft elects a leader.
//  2. The elected server waits until it is known to have every committed entry (R14),
//     and its state machine has applied them.
//  3. It creates a leader.Leader for this term, which answers clients and chunk servers.
//  4. All other servers answer with the leader's address.
//  5. When the server stops leading, its leader.Leader ends. Later terms refuse the proposals that
//     it has made in its own.
//
// # Who is a member
//
// The list of metadata servers is in the state machine (fsm/members.go), and Raft's configuration
// follows it (members_reconcile.go). So a join or removal that is interrupted goes on later.
//
//  1. make-mds gets a number for the new server (datadir_join.go).
//  2. The new server presents itself to the leader when it starts, and every second from then on
//     (members_presence.go).
//  3. The leader adds it to Raft without a vote.
//  4. It gets its vote when it has caught up.
//
// A server whose log cannot be written, or hangs, fails and sends nothing more (package consensus).
// Otherwise it would go on sending heartbeats, which need no disk, and the others would elect no
// other leader.
//
// # Invariant
//
// Only the leader answers clients and chunk servers, and only while it leads.
//
// # Goroutines and locks
//
// Besides those of Raft and gRPC, one goroutine follows leadership (it begins and ends the
// leader.Leader) and one presents this server. While the server leads, one more makes Raft's
// configuration follow the list of members, and one delivers events.
//
// Nothing is called under membership.mu and passwords.mu. The current leader is an atomic
// pointer.
package meta

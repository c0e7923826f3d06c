// Package cs is the chunk server. It keeps the replicas on one disk (cs/store), serves them to
// clients and other chunk servers (cs/wire), and executes the commands of the metadata servers
// (meta/metapb).
//
// # Folder
//
//	DIR/identity  JSON, one object: format, cluster, cluster_id, server, host, sum (CRC32C of the
//	              others); written once by Create
//	DIR/lock      locked (flock) while a server runs
//	DIR/store     the chunk store
//	DIR/seen      the last committed position that the server has seen (package position)
//
// # From start to service
//
//  1. The server opens a stream to the leading metadata server, and sends its identity and the list
//     of its replicas.
//  2. The leader answers which replicas need another version, and which are not members of their
//     chunks. A replica that is not a member is stale, and refuses all requests from then on.
//  3. The server serves clients.
//  4. It executes the leader's commands. On the same stream it reports results, load, progress and
//     bad replicas.
//  5. When the stream ends, the server opens another and goes on serving meanwhile. Epochs and
//     versions keep it from serving requests that are not valid any more.
//
// # Invariants
//
//   - Until the metadata servers have admitted it, in this run of the process, the server serves
//     nothing.
//   - There is one attachment at a time: a stream to the leader, and the work that belongs to it.
//     An attachment begins only when no command of the one before is being executed. The exception
//     is the sync at the end of a rebuild, for which a cancelled rebuild does not wait. That sync
//     is for one version, and no other rebuild is prepared at the same version.
//   - Only the metadata servers make a replica a member: by Prepare, Promote, ClearUnverified, or
//     the admission. An admission may come while a rebuild runs. A replica that was prepared as
//     syncing since the process started is therefore promoted only once its pull is complete.
//   - The server takes no command from a leader whose metadata end before the committed position
//     that the server has seen (committed.go).
//   - Each start of the server has a token, which is durable in the folder before the metadata
//     servers learn of it. Changes that a start makes before it was admitted do not make the folder
//     count as newer (R6folder).
//   - A heartbeat counts only writes that are older than the folder's last change. That change is
//     durable, and the heartbeat reports its time too. So the metadata servers know a copy of the
//     folder that lacks one of these writes to be old (R6folder, heartbeat.go).
//   - Each time a client begins to use the server, the server first asks the leader to confirm that
//     it is current (confirm.go, R6revert).
//   - The server sends the result of a command when its effect is durable.
//   - The server stays detached while one of its disks fails or hangs (disk_health.go).
//
// # Goroutines
//
//   - The attacher opens the stream, handles the admission, and receives.
//   - For each attachment, a sender writes to the stream: results, heartbeats, progress, bad
//     replicas.
//   - For each attachment, an executor executes commands in order, and consecutive ones of one kind
//     together.
//   - Each Pull and ClearUnverified has a goroutine, and another one that reports its progress. A
//     few run at once. Each Verify and Mend has a goroutine too, but only one of them runs at a
//     time.
//   - One goroutine merges layers, one replica at a time, whether the server is attached or not
//     (merge.go). A Merge command has a goroutine that waits for the outcome.
//   - One goroutine probes the disks, and another reports their faults to the leader.
//   - The data path has the goroutines of package wire.
//
// OnBadReplica is called from any of them.
//
// # Locks
//
// No lock is held during a call of the engine or the network. Server.mu (badReplicas), pulls.mu and
// peers.mu are never held together.
package cs

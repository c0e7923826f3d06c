// Package blockstore is the client library of the cluster: it makes a block device, a Volume, out
// of chunks whose replicas are on several chunk servers. It holds the lease, writes to all
// replicas, reads from any good one, and gets a volume going again when servers fail.
//
// Names such as R1 are those of the rules in docs/internals/rules.md.
//
// # A request
//
//  1. A front end calls Volume.Submit with a batch of requests.
//  2. Submit cuts each request into fragments. A fragment lies in one chunk and has at most
//     wire.MaxData bytes.
//  3. The chunk (chunkState) locks the fragment's range of blocks. A fragment that overlaps one in
//     flight waits in the chunk's queue, unless both read.
//  4. Submit addresses a write to every member of the chunk and a read to one replica in sync. It
//     gathers the calls by connection and sends them when the batch is through: one Send for each
//     connection.
//  5. Replies come in batches, on the goroutines of the connections. The one that takes the last
//     reply of a fragment decides the outcome, unlocks the range, and issues the fragments that
//     waited for it.
//  6. The same goroutine then sends the calls that this has made, and calls each Completer once for
//     all of its requests that are done.
//
// This path never waits, never calls the metadata servers and allocates nothing for a request:
// requests, fragments, calls, buffers and batches are pooled.
//
// # Limits
//
// If the volume has an IOPS or bandwidth limit, Submit first passes each request through token
// buckets, and queues it if they are in debt (throttle.go). Flushes and the client's own requests
// bypass them. Closing the volume starts all queued requests at once, and so does a submitter that
// is in a hurry (block.Hurrier) for its own. SuspendLimits does the same for a period. Hurried
// requests that their client has given up (block.Abandoner) fail instead.
//
// # Choosing a replica
//
// A read goes to the replica with the highest rank (steer.go). In order of importance, the server
// is not slow to read, is not slow to write, is on the client's host, and is not overloaded. A hash
// of the chunk and the server breaks ties. Each link measures its server's latency (gauge.go). A
// server that is avoided gets probes, for which no user waits (steer_probe.go).
//
// # Flushes
//
// A flush goes to every server that has answered a write since its last flush. A database that
// flushes after each small write would wait for two exchanges, one after the other. The volume
// notices this habit (flush_ahead.go) and has the chunk servers make such writes durable before
// they answer, with wire.FlagSync. The flush that follows then has nothing to do.
//
// # Repair
//
// A goroutine that completes calls must not wait for a metadata server or for another chunk server,
// as the other replies of its connection would wait with it. So each volume has one repair
// goroutine for all such work:
//
//  1. The request path parks the fragment with its chunk. The fragment keeps its range locked, so
//     nothing overtakes it.
//  2. It notes with the chunk what is missing: the map (needMap), a fence (needFence), a version
//     (needBump), equal replicas (needReconcile), or that a single replica be dropped.
//  3. The repair goroutine works in rounds, each for all such chunks together: it asks for maps,
//     has failed replicas dropped, fences servers, bumps versions, and reconciles replicas.
//  4. It issues the parked fragments again. What a round could not repair waits for the next one.
//
// # Snapshots
//
// A client that has volumes open keeps a stream of orders from the leading metadata server. To take
// a snapshot:
//
//  1. The leader sends an order to the holder of each volume.
//  2. The client has the chunk servers create the next layer in the chunks that are being written
//     (snapshot_prepare.go). Otherwise the first write to each chunk after the snapshot would wait
//     for the disks.
//  3. The volume holds new writes back (writeGate), lets those in flight end, and reconciles the
//     replicas that a failed write has left different.
//  4. The volume tells the metadata servers that this is done. They take the snapshot when all
//     volumes of the order have said so, or give up, and answer.
//  5. Only this answer, or the loss of the lease, lets writes go on, because until then the
//     snapshot may have been taken. They go to the new layer.
//  6. The volume flushes what the snapshot holds, and tells the metadata servers, which show the
//     snapshot from then on.
//
// The flush comes after the pause. Within it, guests would wait until all recent writes are on
// disk. The snapshot that ends an import is shown at once: for that one the volume flushes before
// step 4.
//
// If the steps before step 4 take too long, the volume gives up by itself. Repairs go on during the
// pause: a chunk may get another map or version, or be rebuilt, as none of these depends on the
// layer. Reconciling writes to the layer, so the layer cannot change meanwhile. Several orders may
// hold one volume at the same time.
//
// # Clones
//
// A clone reads from its parent, a snapshot, whatever is absent in its own layers
// (clone_parent.go). The parent may belong to a clone itself. Parents are opened once and shared by
// all volumes of the client.
//
//  1. The reply to a read says which blocks the clone's own file does not have. The volume
//     remembers them (clone_absent.go).
//  2. The next read of such blocks goes straight to the parent, with the other calls of its batch
//     (clone_read_direct.go). For each snapshot the client keeps which blocks its file has
//     (clone_presence.go). That never changes, so the read goes to the very snapshot that has the
//     block, however many are in between. If the blocks of a fragment lie in several levels, each
//     level usually gets one call, and all calls fill the same buffer at once (clone_window.go).
//  3. If the client does not know which snapshot has a block, or if an attempt has failed, the
//     fragment goes to the filler's goroutines, which may wait (clone_read.go).
//  4. A write to a part of a block locks the block, reads it, and writes it whole (clone_write.go).
//  5. Flattening copies blocks from the parent, one unit at a time. Like a compare-and-write, it
//     locks the unit's range, reads and then writes (clone_flatten.go).
//
// # Read cache
//
// A client may have a read cache (package cache, read_cache.go). A fragment meets it when its range
// is locked. A write invalidates its range there. A read is served from there, or passes on what it
// has got from the cluster before it unlocks the range. A clone's blocks are cached as the clone
// shows them, wherever they come from.
//
// Hits in the page cache are copied when the batch is finished, and complete with it. Other hits go
// to the SSD, or to the cluster if that currently answers faster (read_cache_hits.go).
//
// # Invariants
//
// Leases and replicas:
//
//   - I/O is started only while the lease is valid on this process's clock (R1), and with the epoch
//     that the volume was opened with.
//   - Of two fragments that overlap, only one has its range locked, unless both read. Ranges are
//     whole blocks, first come, first served (R3).
//   - A write is acknowledged when every member of the chunk's map, as it is known then, has
//     applied it under the version of that map (R2, R4acks). Otherwise it keeps its range and is
//     sent again, whole, to all members. Repeating a write is harmless.
//   - A chunk takes no I/O before all of its members are fenced by this epoch, have the chunk's
//     version, and, where one of them had the chunk open, have been reconciled (R5). When a write
//     fails for good, its range is reconciled before anything else touches it.
//   - A replica has all of an atomic write or nothing, and nobody reads a part of it. Such a write
//     lies within one unit, which is also what one call writes, reads and reconciles (atomic.go has
//     the order of its calls, and the reason).
//   - A write for which too few replicas have space keeps its range while it waits, and is sent
//     again like any other (space_wait.go). It does not keep a layer from beginning: as no call of
//     it is in flight, the replicas are reconciled in its range, and it goes on in the layer that
//     the volume has then.
//   - A chunk is clean only while no write to it is in flight, and none may start while servers are
//     told so (R5open).
//
// Flushes:
//
//   - A server that has answered a write is dirty until it has answered a flush that was sent later
//     (R9), unless the write was durable when it was answered (wire.FlagSync).
//   - A flush fails if a write that it covers may be lost because all replicas lost power (R9loss;
//     flush_losses.go says how that is known).
//
// Layers:
//
//   - A layer begins with no write in flight and no replicas to reconcile. The holder tells the
//     metadata servers so, and changes no data until they answer (R11; snapshot_hold.go).
//   - A call goes to the layer that the volume has when the call is issued. As no write is in
//     flight when that changes, none is sent again in a later layer.
//   - The holder says that a snapshot is flushed only after a flush that began when the snapshot
//     had been taken.
//
// Clones:
//
//   - If a block is absent in all layers of a clone, a read returns the parent's data, as of the
//     moment when a chunk server said that the block is absent. The fragment keeps its range until
//     both are read.
//   - The client never asks a clone's chunk servers to write or zero a part of a block, and does
//     not take a chunk as empty if the parent may have data there.
//   - A volume gives up its parent when the metadata servers have confirmed that they forgot it.
//     The client asks them to forget it only when all of the parent's data are in the clone's own
//     layers, on stable storage.
//
// # Goroutines
//
// For each Client:
//
//   - one renews the leases;
//   - one takes orders, and one more carries out each order on each volume;
//   - one for each chunk server dials it, watches the deadlines of its calls, and dials again.
//
// For each Volume:
//
//   - one repairs. It alone changes maps, but for the allocator, which brings the maps of new
//     chunks;
//   - two allocate chunks, and one tells servers which chunks are clean;
//   - one runs while requests wait for space, and one while they wait for the limits;
//   - one runs for each compare-and-write, and for each write to parts of a clone's blocks;
//   - at most maxFills read from the parent, and one flattens;
//   - a few run while chunks are reconciled.
//
// # Locks
//
// In the order in which they are taken:
//
//	gate.layerMu
//	flusher.mu
//	chunkState.mu
//	one of chunkSet.mu, allocator.mu, Volume.serversMu, filler.mu, presences.mu, Snapshot.mu,
//	    spaceWaits.mu, retriedWrites.mu, that of the read cache
//	Client.mu
//	link.mu
//
// No lock but gate.layerMu is held while calls are sent or requests completed, as either may call
// back.
//
// These are taken alone: gate.mu, Volume.pausedMu, chunkTable.mu, flattener.mu, parents.mu, and
// that of the watchers of losses. Two exceptions: parents.opening is held while snapshots are
// opened, and Snapshot.mu comes before parents.mu. throttle.mu is held while a block.Hurrier is
// asked.
package blockstore

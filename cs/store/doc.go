// Package store keeps the replicas of one disk. It is the Engine of a chunk server: it reads and
// writes blocks, verifies them, and knows which of them to trust after a crash.
//
// A replica has one file (package chunk) for each layer of the volume. The file has a code for each
// block: the block is absent, zeros or lost, or the code is the checksum of its data.
//
// # Format (version 2)
//
//	state.db                    a database (bbolt, one bucket "store"): the small durable state
//	state.spare                 room for the database on a full disk (state_spare.go): it may be missing
//	reserve.spare               space for discards on a full disk (space_held.go): it may be missing
//	state.notes                 u64 chunk.WriteNote of blocks that were overwritten lately, in any
//	                            order (write_notes.go): it is never synced, and may be missing
//	internal-journal/journal    the internal journal (journal_internal.go); its content counts only
//	                            while the database refers to it, which a closed store does not
//	chunks/LL/F-G/I.N           one file per (chunk, layer), of package chunk; the names are drawn
//	                            in layer_files.go
//	quarantine/F.I.N.DATE       such files of replicas that were found bad, set aside for
//	                            inspection; drawn in replica_quarantine.go
//	outdated/F.I.V/layer-N      such files of an outdated replica that was salvaged (revive_aside.go)
//	unconfirmed/F.N.OFFSET.HASH an unconfirmed version of one block (unconfirmed.go), by
//	                            file, layer and byte offset in the volume, in decimal, and SHA-256
//
// Keys of the database, numbers big endian in keys and little endian in values:
//
//	"m" "format"                u32 version of this format; 1: no chunk file has markers
//	"m" "boot"                  the boot ID and the mounts with which the store was last opened
//	"m" "clean"                 u8 1: it was closed; 0: it is in use, or was when its process
//	                            ended
//	"m" "journal"               its write journal (journal_replay.go); none: it has none
//	"m" "entries"               u64 the first record of that journal whose entry the database may lack
//	                            (journal_entries.go); 2^64-1 or none: it lacks none
//	"m" "torn"                  u8 1: a replay for the unverified replicas ended at a torn record
//	"m" "used"                  u64 bytes in chunk files, as of the last transaction; 0 or none: unknown
//	"m" "changed"               u64 unix time in microseconds of the database's last change; it
//	                            never goes back
//	"m" "generation"            which copy of the store this is (generation.go); none: it was
//	                            never asked
//	"f" u64 file                u64 epoch: the file's fence; 0: none, the database was recreated
//	"g" u64 file                its layers that are gone: u32 first, u32 last, of each run
//	"o" u64 file                its origin, which only the metadata servers read (metapb.Origin)
//	"c" u64 file, u32 index     a replica's record (state.go)
//	"a" u64 file, u32 index     u8 UnverifiedCause: the replica is in the activity log
//	"n" u64 file, u32 index     u8 1: the replica is new, and was never in the activity log:
//	                            nothing was written to it
//	"p" u64 file, u32 index     u32 layer: its file is not durable yet (provisional.go); a closed
//	                            store has no such key
//	"v" u64 file, u32 index     u64 unix time when the replica was last verified (verify.go);
//	                            not there: never
//	"i" u64 file, u32 index     what an atomic write makes of blocks (atomic_intent.go), while its
//	                            process may have ended in the middle of it
//
// # A write
//
//  1. The store compares the epoch and version of the request with its own, under the replica's
//     lock.
//  2. Before the first write of a replica it puts the replica into the activity log, durably, and
//     then compares again. That takes a sync of the journal (journal_entries.go) or, without one, a
//     transaction. A replica that is created for a write enters the log with its creation.
//  3. It writes the data to the chunk file, then the codes. A process killed in between leaves a
//     block that does not match its checksum or, where there was none, is absent. An overwrite
//     first stores a note by which the clearing recognizes such a block (write_notes.go).
//  4. If there is a write journal, it appends the blocks to that, unless they bypass it.
//  5. It answers when the operating system has the data and the codes. A flush later syncs the
//     journal, and the files with writes that the journal does not have.
//
// The codes of some writes to discarded blocks reach the file only with its next sync
// (write_deferred.go).
//
// Large writes to ranges that are not cached go past the page cache (disk.File.WriteDirect). Files
// are also synced in the background, and writers are paced so that a flush stays short
// (writeback.go).
//
// To free a block's space, the store works in the opposite order: it writes the code first, then
// punches the hole. If the process is killed in between, the block keeps its space. Both orders are
// harmless, as the replica is unverified after a crash (R6).
//
// Several writes that are done at once (write_batch.go) write all their data first. If the disk
// fails, or is full, after some of the data, every whole block that it has taken gets its code.
//
// To change a fence, a version or a state, the store commits the durable state, changes its mirror
// in memory, waits for all requests that were admitted before, and answers. Requests hold the
// replica's lock shared.
//
// # An atomic write
//
// Data and codes lie in different places of a file, so no order of writes makes several blocks
// change at once. The database does (atomic.go):
//
//  1. The store commits the new content of all blocks, the intent, before the first of them
//     changes.
//  2. It changes the blocks and makes them durable, in the journal or in the chunk file.
//  3. It removes the intent, durably.
//
// No other request can use the replica meanwhile. So an intent that Open finds is newer than
// everything that the journal and the files have of its blocks, and Open carries it out after
// replaying the journal. All steps that may run out of space come before the intent, and leave
// nothing visible. If carrying out the intent fails, the replica has failed (R8), and the intent
// stays until the replica is prepared again or removed. Open drops the intents of replicas that a
// replay leaves out, such as damaged stale ones.
//
// # The write journal
//
// Without a journal, a flush syncs every chunk file that was written. With one (package journal),
// it is a single sync, however much was written. The journal is either one that the administrator
// has added, which gets every write, or an internal one, which some writes bypass
// (journal_internal.go).
//
//  1. A write goes to the chunk file as usual, and is appended to the journal.
//  2. A flush syncs the journal.
//  3. A checkpoint, in the background or when the journal is half full, syncs the dirty chunk files
//     and gives the journal's space back.
//  4. After a crash, Open replays the journal. It does so in batches, which leave the journal once
//     they are durable in the files (journal_replay_batch.go).
//
// The replay restores everything that was promised to be durable, and nothing else, for these
// reasons:
//
//   - A write changes the block, marks its layer dirty and appends the record, all while it holds
//     the replica's lock. A checkpoint notes the journal's head and then syncs the dirty files, so
//     the files have all records below that head. Writes that failed are not in the journal.
//   - While the journal has a record of a block, every change of the block is appended too, and the
//     operating system has that record before the change is answered (Jbypass). So the last record
//     of a block is its present content, and replaying all records any number of times has the
//     same result.
//   - Prepare stores in a replica's record the number that the journal's next record will have
//     (since). The replay leaves out records with lower numbers. So no write from before a replica
//     was removed or prepared gets into the present one. A stale replica gets its flushed writes
//     back unless it is damaged, because it may be salvaged (revive.go).
//   - A replica that is being rebuilt is not in the journal, as its rebuild begins again after a
//     crash. When it is complete (rebuild.complete), its writes go to the journal too. Its files
//     are then synced, and only after that does it count as complete.
//   - A replica leaves the activity log only when its writes are durable in the files. So the
//     replay leaves out replicas that are in the log neither by the database nor by an entry.
//   - Each operation that syncs files to make them durable for a caller syncs the journal too.
//     Otherwise an older record that is durable could outlive a newer one that is not.
//   - Giving a block up as lost is recorded like any change, so older records do not bring it back.
//   - Clearing a replica (ClearUnverified) needs no record: the journal was emptied when the store
//     was opened, and an unverified replica has taken only the valid blocks of a catch-up since.
//   - Open empties the journal when all files are durable. If a file cannot be written or synced,
//     Open applies its records again, and rewrites the whole file (R8), before it gives up the
//     replica.
//
// Which replicas are unverified after a crash does not depend on the records of blocks (R6). The
// process may have been killed after writing to a file and before appending the record, so the
// journal does not know all blocks that may be torn.
//
// If an added journal fails, every replica that has records in it fails (R8), and so do all writes.
// If an internal one fails, the store goes on without it. Open refuses a store whose journal is
// missing or belongs to another store.
//
// # Merging layers
//
// When a snapshot is deleted, its layer becomes a part of the next one. If only one of them has a
// file, that stays as it is, and is renumbered by the first write to the layer (merge_pending.go).
// Otherwise the store merges the two files while the replica is in use (merge.go):
//
//  1. It compares the two files, and chooses the direction in which fewer blocks have to be moved.
//  2. It moves these blocks into the other file.
//  3. One transaction makes that file the upper layer. The replica's record has the number in the
//     file's name and header.
//  4. It deletes the other file, which stays in the record until it is gone.
//
// Readers see the same data before, during and after a merge, and after a crash in any step:
//
//   - A block of the upper layer hides that of the lower one, so blocks that are moved into the
//     lower file are hidden all the time. The store makes each absent once the block that hides it
//     is durable. Then it writes the data and makes them durable, and only then writes the code.
//     Blocks that are moved into the upper file are absent there, and go the same way. So after a
//     crash, every block touched is absent or matches its code, and a merge does not require the
//     replica to be in the activity log.
//   - Before the transaction, the store syncs the file while no request uses the replica. It does
//     not assume that blocks moved by an earlier process are durable.
//   - The journal has no records of a merge. A block that was absent has no records there, and
//     records of the lower file's own layer do not count any more. Records of the upper layer find
//     the file by the replica's record, and are newer than the moved blocks, or the same.
//   - A block is moved only if it was not written since it was read (writeWatch). Its checksum does
//     not show that, nor whether the lower file has the block already (R23). Writes to the
//     target may be partial, or fail half way (layer.strayWrites).
//   - Rebuilds and repairs read single layers. They say how many layers were merged into each
//     (Access.Below), and so see the same on every server. A rebuild that does not know that a
//     layer is gone pulls lower layers first. Blocks that its source moves up meanwhile come twice,
//     or are refused (ErrMerged). Then the rebuild looks where the blocks went, which may be a
//     layer that did not exist when it began.
//
// Only sound replicas in sync are merged. A replica that is being rebuilt has to wait, since its
// blocks are compared and stored by layer. So has an unverified one, in which a block may not match
// its code yet. Stale replicas stay as they are, as only reads with Access.Former use them. If a
// stale one becomes the base of a rebuild, layers that are gone stay as a part of the next layer,
// and are merged when the replica is in sync.
//
// # Verification
//
// Scrubbing reads from the disk itself, without locks, and compares the data with the codes in
// memory (verify.go). A block that does not match may just have been written. So the store reads it
// once more while no request can use the replica, and that result decides.
//
// # Invariants
//
//   - The store never answers on the basis of a state that is not durable: the mirror in memory
//     changes after the transaction. The only exception makes the store more careful, when a
//     replica leaves the activity log.
//   - Bytes of a replica change only while the replica is in the activity log, durably. After a
//     crash, exactly the replicas in the log are unverified; in all others, every block matches its
//     checksum. There is one exception: a bad block is replaced by a good one (verify_repair.go),
//     or given up (lost_blocks.go). After a crash in the middle of that, the block is as bad as
//     before, or lost.
//   - A file's header calls a page of the table guarded only when all of its entries are durable
//     (table_guard.go). So a zero entry there is damage, even after a crash.
//   - A replica's record names a layer only when the layer's file and its name are durable, or
//     are marked as provisional. So any other missing file is damage.
//   - A layer is marked as gone, durably and for ever, before the first of its blocks is moved.
//     From then on it is not read or written by itself. It is a part of the next layer that is not
//     gone, wherever its blocks are. In a file, each layer number below the last one has a layer,
//     or is gone.
//   - A layer is frozen when a layer above it has a code. A layer that was only created ahead of a
//     snapshot (layer_begin.go) has none.
//   - Data that a failed sync may have lost are never trusted again (R8): the replica refuses all
//     requests, and is no base for a rebuild. There are two exceptions. The store rewrites the last
//     good replica of a chunk, as far as the kernel still has data that match their checksums
//     (failure_rewrite.go). And Open writes the data again that are in the journal
//     (journal_replay.go).
//
// Open files and tables in memory are bounded (layer_cache.go), and tables are loaded by the page
// (table.go). A dirty file is synced before it is closed, because the kernel reports a failed write
// only to processes that have the file open.
//
// # Goroutines
//
// Besides those of the callers:
//
//   - the committer gathers the changes that have come in into one transaction, in order;
//   - the reporter records and reports replicas that went bad;
//   - the checkpointer makes checkpoints, and one goroutine confirms syncs, if there is a journal;
//   - one goroutine syncs the files that flushes would have to sync (writeback.go);
//   - one goroutine audits the files after Open (space_used.go).
//
// Close ends them.
//
// # Locks
//
// In the order in which they are taken:
//
//	reclaim.running       one Reclaim of a replica at a time
//	checkpointer.one      one checkpoint at a time; requests wait for space in the journal without
//	                      any lock
//	salvager.mu           the journal is scanned for failed replicas, or freed
//	file.ctl              one change of the epoch at a time; several files in ascending order
//	replica.ctl           one change of a replica's durable state at a time; several replicas in the
//	                      order of their names; held during transactions, and while other servers
//	                      are asked (ClearUnverified)
//	layer.sync.running    one sync of a file at a time
//	replica.mu            shared by reads and writes of blocks; exclusive for changes of the
//	                      replica's fields, pulls, loads, and atomic writes, which hold it and
//	                      layer.sync.running during transactions and syncs
//	quarantine.mu         one file is set aside at a time
//	journal               its own locks
//
// No other lock is taken under rebuild.mu, reclaim.mu, activity.mu, file.mu, shard.mu, cache.mu,
// committer.mu, reporter.mu, writeback.mu, backlog.mu, marks.mu and deferred.mu, except that
// shard.mu comes before file.mu, activity.mu, marks.mu and the journal's mu before committer.mu,
// and writeback.mu before backlog.mu.
//
// Requests compare their epoch under replica.mu with an atomic. To raise the epoch, the store first
// changes the atomic, and then takes replica.mu exclusively once. So every request that holds the
// lock after that sees the new epoch.
package store

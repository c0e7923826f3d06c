// Package fsm is the metadata servers' state machine. It keeps the namespace, the chunk table,
// leases, the registries of chunk servers and of iSCSI targets, and the cluster's parameters, all
// as a function of the Raft log.
//
// # Format (version 1)
//
// The state is in buckets of one bbolt database. Numbers in keys are big endian. Each bucket has a
// twin with checksums (package boltsum).
//
//	"cluster"       fixed keys:
//	                  version
//	                  applied      index of the last entry applied
//	                  last-node, last-server, last-member, last-pack
//	                               counters, u64
//	                  skipped-pack u64: last-pack when the cluster was last recovered
//	                  name, id, password
//	                  recovered    how often a majority was given up: u64
//	                  last-event   a counter
//	                  last-target  revisions of targets and accounts: a counter
//	                  key          the mark of the key that accounts are sealed with
//	                  protection   fsmpb.Protection: who signs certificates, whom the cluster talks to
//	                  absences     fsmpb.Absences: the hosts in maintenance or in removal
//	                  disk-keys    fsmpb.DiskKeys: the IDs of the disk key's generations
//	                  votes        fsmpb.Votes: the metadata servers that have lost their votes
//	                  shutdown     fsmpb.Shutdown: the daemons that are awaited after a shutdown
//	                  license      its text (package license)
//	                  console/NAME fsmpb.ConsoleAccount: who may sign in to the web console
//	                  host-group/NAME
//	                               fsmpb.HostGroup: iSCSI initiators that LUNs can be limited to
//	                  nbd-client/...   fsmpb.NbdBinding (clientclaims.go, bounded.go)
//	                  refused-client/...   the same
//	                  former-lun/...   fsmpb.FormerInitiators (initiators_former.go, bounded.go)
//	                  epoch        the least of any grant from now on, if a majority was given up:
//	                               u64
//	                  requests     u64 bytes remembered, u64 time of the newest request, u64 time of
//	                               the newest forgotten one (requests.go)
//	                  claims       bytes in the bucket of that name: u64
//	                  last-task    a counter
//	                  last-backup  revisions of backup repositories, and IDs of schedules: a counter
//	                  backup-repository/NAME  fsmpb.BackupRepository (backups.go)
//	                  backup-schedule/NAME    fsmpb.BackupSchedule
//	                  scrub        scrubpb.State (scrub.go)
//	                  data-generation         u64 (datageneration.go)
//	                  diverged/CHUNK          scrubpb.Divergence without data; file u64, index u32
//	                  diverged-data/CHUNK     the same with data
//	"api-tokens"    SHA-256 of the secret -> fsmpb.ApiToken
//	"claims"        key (16 bytes) -> fsmpb.KeyRecord: idempotency keys (claims.go)
//	"claim-order"   time u64, key -> nothing: the same keys, oldest first
//	"claim-owners"  0, owner (4 bytes) -> u64: the bytes of its records in "claims"
//	                1, owner, time u64, key -> nothing: its keys, oldest first
//	"tasks"         finished u8, number u64 -> fsmpb.Task (tasks.go)
//	"mirrors"       "p", name -> mirrorpb.Peer; "m", ID (16 bytes) -> mirrorpb.Mirror (mirror.go);
//	                "t", ID, point (16 bytes) -> mirrorpb.Tree (mirror_trees.go);
//	                "i", ID, member (4 bytes) -> mirrorpb.Incoming_Progress (mirror_progress.go)
//	"packs"      erasure-coded and compressed copies of chunks (packs.go)
//	"requests"      key (16 bytes) -> fsmpb.RequestResult: the results of recent calls
//	"request-order" log index u64 -> key (16 bytes), time u64: the same calls, oldest first
//	"config"        parameter -> value
//	"servers"       server u32 -> fsmpb.Server
//	"members"       Raft id -> fsmpb.Member: the metadata servers and where clients reach them
//	"nodes"         node u64 -> fsmpb.Node: files and directories; 1 is the root
//	"names"         parent u64, name -> node u64
//	"chunks"        file u64, index u32 -> record
//	"counts"        file u64 -> uvarint chunks · degraded · unwritable · syncing
//	"replicas"      server u32, file u64, block u32 -> 64 bytes: bit i is set if the server is a
//	                member (in sync or syncing) of chunk block*512+i
//	"garbage"       as replicas: what servers still hold of deleted files
//	"targets"       name -> fsmpb.Target: iSCSI targets; the node of a LUN's volume names its
//	                target
//	"hosts"         identity -> fsmpb.Host: those that serve targets; a target's host is one's
//	                identity, or the name of one that has not said its identity yet
//	"certified"     id (UUID) -> fsmpb.CertifiedNode: the machines that have got a certificate
//	"tokens"        id -> fsmpb.JoinToken: by which machines may join
//	"contents"      file u64 -> bytes: the content of a small file, whose fsmpb.Node has small
//	"serving"       identity -> fsmpb.ServingNode: the hosts that take part in high availability
//	"resources"     name -> fsmpb.Resource: what they serve in turn, as far as that does not follow
//	                from targets and exports
//	"events"        number u64 -> fsmpb.Event: the cluster's log of events, the last MaxEvents
//	"standing"      code, 0, kind, 0, object -> fsmpb.StandingCondition: what events have said that
//	                holds
//	"delivered"     receiver -> u64: the last event that it has got
//	"samples"       minute of the day u32 -> bytes: the cluster's figures (package history)
//	"accounts"      user -> fsmpb.Account, sealed (package targets)
//	"reservations"  file u64 -> fsmpb.Reservations: what initiators have reserved of a volume
//	"snapshots"     id (UUID) -> fsmpb.Snapshot
//	"layers"        file u64, layer u32 -> id: of the snapshot whose newest layer it is
//	"over"          id of a snapshot, file u64 -> 1 if the file is being flattened, else nothing:
//	                the clones of the snapshot
//	"formers"       file u64, retired state u64 -> 1 if that is yet to be emptied, else nothing:
//	                the files that had the file's name before it
//	"index"         counters and sets of files, which follow from other buckets (index.go)
//	"watch"         in sync u8, file u64, index u32 -> nothing: the chunks that want attention:
//	                fewer in sync than the file's norm, some syncing, or some former member that
//	                may still hold a replica
//
//	record: uvarint version
//	        u8 n, n × uvarint server              (in sync)
//	        u8 n, n × uvarint server              (syncing)
//	        u8 n, n × uvarint server*2+corrupt    (former)
//	        servers ascending; empty lists at the end are left out
//
// Only these grow with the data: about 1.2 bytes per replica in "replicas", for a dense file, and
// about 40 bytes per chunk in "chunks". None of it is held in memory. A prefix finds all chunks of
// a server, or of a file on a server; "watch" has those that want attention, the most urgent first.
//
// # How a command is applied
//
//  1. The leader decides what depends on time, on random numbers, or on which servers are up, and
//     proposes a command.
//  2. Raft commits it to the log and hands it, often with others, to the Machine of each metadata
//     server.
//  3. The Machine applies the batch in one transaction. Each command takes effect as a whole, or
//     changes nothing and returns an error.
//
// The database is not synced, since that would cost each metadata server a second sync for data
// that the log has already. It is rebuilt from the last snapshot and the log when the process
// starts.
//
// # Invariants
//
// The contents of the buckets are a function of the sequence of entries applied, and equal on every
// metadata server. So nothing here looks at a clock, a random number, or which servers are up.
//
//   - Decisions that depend on these are the leader's (R4lastgood, R6). Its command names the
//     version of the chunk that it has seen, and is refused if the chunk has another one by then.
//   - Rules that depend on the state alone are checked here: leases and epochs (R1); the last
//     replica in sync never leaves; the target of a rebuild joins only a clean file (R7); and a new
//     lease ends every rebuild (R7lease).
//   - A target and the volumes of its LUNs are created and deleted together. There is never a LUN
//     without its volume, nor a volume that outlives its LUN.
//
// # Snapshots
//
// The layers of a file have ascending numbers, and the last one takes writes. Each of the others is
// the newest of one snapshot.
//
//  1. Taking snapshots adds one layer to each of the files at once (R11).
//  2. Deleting a snapshot frees its name. From then on only package merge sees it, which orders
//     chunk servers to merge its layer into the next one.
//  3. The layer is removed when no replica has it any more (Merged). Its number is never reused,
//     since the last layer stays.
//
// The parent of a snapshot is the one before it that is not being deleted.
//
// # Clones
//
// A clone is a file that reads missing blocks from a snapshot of another file, its parent. As long
// as a clone has this parent, the snapshot's layer stays, and the snapshot and its volume can be
// deleted only with deferral (deferred.go). Both files have chunks of the same size. A chain of
// parents has at most MaxParents snapshots, and is shortened long before that (copies.go).
//
// # Retired states
//
// When a volume is switched to one of its snapshots, it goes on in a new file, a clone of that
// snapshot. The file that had the name before becomes a retired state:
//
//   - It is clean, no client can open it again, and no snapshot shows its last layer.
//   - It is kept as long as it has a snapshot that users see, or that a file has as its parent.
//   - Its snapshots are the volume's. Names are unique among them all. For users, the parent of a
//     file's first snapshot is the one that the file began as. A snapshot that is deleted while
//     another state of the volume reads from it is only hidden.
//   - Attributes of the file with the name hold for its retired states, too. They are removed with
//     it, and belong to the same LUN.
//
// # Quotas
//
// The quota of a directory limits the sum of the sizes of all volumes below it. A command that
// makes a volume larger is refused unless the new size fits into the quotas of all directories
// above. A quota may be set below the present sum: volumes then keep their sizes, and cannot grow.
// Retired states do not count.
//
// # Files of mounts
//
// A volume is a file with a length in bytes, permissions, an owner and times. One that was made
// without them belongs to root. The capacity is how far the holder may write (R15): quotas count
// it.
//
//   - A small file has its content in "contents", and no data in chunks. Whoever takes its lease
//     moves the content to chunks; it is a volume like others from then on.
//   - A file whose name is removed by the client that holds it moves to /.removed, and is deleted
//     when it is closed.
//   - A symbolic link is a file without a content that nobody can open.
//
// # Goroutines and locks
//
// The package has no goroutine of its own. One of Raft's applies entries, and any may read by View.
// Machine.mu is held for reading while a transaction is open, and for writing while the database is
// replaced (Restore).
package fsm

import (
	"encoding/binary"

	"github.com/hashicorp/raft"
)

const (
	// FormatVersion of the database. Part of the format.
	FormatVersion = 1

	// Root is the node number of "/". Part of the format.
	Root = 1
	// firstNode is the first number given to a file or directory, firstServer that of a chunk
	// server. Part of the format.
	firstNode   = 16
	firstServer = 1025
	// FirstLayer is a new file's only layer. Part of the format.
	FirstLayer = 1
)

// Limits of what is kept.
const (
	// MaxReplicas is the most replicas of a chunk.
	MaxReplicas = 16
	// MaxFormer is the most former members remembered of a chunk.
	MaxFormer = 16
	// MaxDepth, MaxName and MaxPath bound paths.
	MaxDepth = 32
	MaxName  = 255
	MaxPath  = 4096
	// MaxSize is the largest file: 1 PiB.
	MaxSize = 1 << 50
	// Tiers is the number of tiers of chunk servers.
	Tiers = 4
	// MaxHost bounds names of hosts and addresses.
	MaxHost = 255
	// MaxParameter bounds the name and the value of a parameter.
	MaxParameter = 255
	// MaxSnapshots is the most snapshots of a file, those being deleted included. A command that
	// creates a replica lists all layers, and a block that only the lowest layer has is found by
	// searching all of them. 1,001 layers are 4 KB of such a list; a chunk server accepts 4,096.
	MaxSnapshots = 1000
	// MaxDescription bounds a snapshot's description.
	MaxDescription = 1024
	// ClientIDSize is the size of a client's UUID.
	ClientIDSize = 16
)

// Chunk sizes.
const (
	MinChunkSize     = 1 << 20
	MaxChunkSize     = 256 << 20
	DefaultChunkSize = 64 << 20
)

// ChunkKey names a chunk.
type ChunkKey struct {
	File  uint64
	Index uint32
}

func nodeKey(id uint64) []byte { return binary.BigEndian.AppendUint64(nil, id) }

func serverKey(id uint32) []byte { return binary.BigEndian.AppendUint32(nil, id) }

func (k ChunkKey) bytes() []byte {
	return binary.BigEndian.AppendUint32(nodeKey(k.File), k.Index)
}

func chunkKeyOf(b []byte) ChunkKey {
	return ChunkKey{File: binary.BigEndian.Uint64(b), Index: binary.BigEndian.Uint32(b[8:])}
}

func (k ChunkKey) watchBytes(insync int) []byte {
	return append([]byte{byte(insync)}, k.bytes()...)
}

var _ raft.BatchingFSM = (*Machine)(nil)

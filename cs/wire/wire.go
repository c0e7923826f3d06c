// Package wire is the protocol between a chunk server and its clients, on both sides. Clients are
// the users of package blockstore, and other chunk servers that rebuild a replica. They send
// requests over one stream connection, many at a time, and get the replies in any order.
//
// # Format (version 1, little endian)
//
// A frame is a fixed header and the payload that it announces. Headers carry a CRC32C of
// themselves. Data carries one checksum for each 4 KiB block (chunk.BlockSum), which is the one
// that is stored. A header that does not verify, or that announces more than the limits below, ends
// the connection.
//
// Versions 0.1 to 0.4 know only chunk.BlockCRC. The Hello and its reply say that a side knows
// both, and one that does not is refused.
//
//	request, 64 bytes
//	 0 u32 magic "PSQ1"        4 u8 op     5 u8 flags     6 u16 sums: number of u32 sums that
//	                                                            begin the payload
//	 8 u64 id: echoed          16 u64 file  24 u32 chunk index  28 u32 layer
//	32 u64 epoch              40 u64 version
//	48 u32 offset in chunk    52 u32 length, bytes   56 u32 payload, bytes (sums included)
//	60 u32 CRC32C of 0..59
//	payload: sums × u32, then data (Write: length bytes)
//
//	reply, 40 bytes
//	 0 u32 magic "PSR1"        4 u8 op     5 u8 status     6 u16 sums
//	 8 u64 id                 16 u64 aux0  24 u64 aux1   32 u32 payload, bytes
//	36 u32 CRC32C of 0..35
//	payload: sums × u32, then data
//
// A write has one sum for each block that it touches: chunk.BlockSum(id, block, bytes of this write
// in that block). The sum of a whole block is stored as it is. For a part of a block, the server
// verifies the part and the stored block, merges them, and computes a new sum.
//
// Offset and length of a read are multiples of 4 KiB. Its reply has one code for each block (0:
// absent, 1: zeros, 2: lost, else the sum), then, packed, the data of those blocks that have a sum.
//
// Other payloads end with a CRC32C of the bytes before it, as no block sum covers them:
//
//	Hello, 68 bytes
//	 0 16 bytes cluster id    16 16 bytes client id    32 u64 incarnation    40 u64 session
//	48 u32 server expected to be here (0: any)         52 u32 version of the protocol
//	56 u8 peer   57 u8 knows BlockSum   58 u8 joins   59 5 bytes zero   64 u32 CRC32C of 0..63
//
//	list of ChunkVersion (OpBump, OpMarkClean, the reply of OpFence), sorted by index in a reply
//	 n × (u32 chunk index, u64 version)   u32 CRC32C of what is before
//
// Some replies use aux0:
//
//   - OpTable and OpTableLayer: the CRC32C of the codes.
//   - OpFence: how many more open chunks there are than the list holds. The list starts at the
//     chunk index in `offset`; the client asks for the rest with another OpFence of the same epoch,
//     from the index after the last one.
//   - OpReadLayer and OpDigestLayer: the server's Load, so that the peer slows down.
//
// Some use aux1:
//
//   - OpTable: bit i is set if the codes of the range's i-th MiB are conclusive (Call.Conclusive).
//   - OpDigest and OpDigestLayer: the CRC32C of the payload, which is n × u32 code, then n × 32
//     bytes digest.
//
// # The client
//
//  1. Any goroutine may call Send. If it finds the outbox idle, it writes for all senders, without
//     blocking. The connection's writer goroutine writes the data for which the socket has no room.
//  2. The reader goroutine parses the replies, verifies them and completes the calls.
//  3. If the sender has nothing to do but wait for the reply, it reads the reply itself (an inline
//     read, inline_read.go), which saves waking a thread.
//  4. The reads, the writes and the other requests of each volume form three lanes (lane.go). Each
//     lane has a window of unanswered requests. Further calls wait in the client (window.go).
//  5. When the connection fails, the reader waits until no goroutine writes any more, and completes
//     all outstanding calls with the error. From then on, Send itself fails all new calls.
//  6. A busy session divides its volumes among several connections (multiconn.go).
//
// # The server
//
//  1. One goroutine for each connection reads as many requests as have arrived, with one system
//     call.
//  2. It executes them in place and sends all replies with one write. Writes that arrive together
//     and continue each other in a chunk go to the engine as one batch (write_batch.go).
//  3. A request that would wait for a disk becomes a job for a worker. So does a large write, which
//     is received directly into the job's memory. The number of workers is bounded, and they are
//     divided among the lanes (workers.go). A job without a worker waits in its lane's queue while
//     the connection reads on. The replies take the same outbox.
//  4. The connection is over when its goroutine has returned and it has no job.
//
// Small reads that miss the page cache need no worker. On a fast disk, the connection's goroutine
// repeats them until their data has arrived (started_read.go). The others go to the engine's read
// queue, which submits and answers them in batches (cold_read.go). Small durable writes need no
// worker either: those of all volumes share a write to the journal (durable_write.go).
//
// A small write that the engine expects not to wait may still do so. Then another goroutine takes
// over the connection with a new receive buffer (plain_write.go), and the volume's writes go to
// workers until they are fast again (pace.go).
//
// Handing a request to a worker wakes a thread, and a client that waits for each of its requests
// pays for that every time. So if a client has one request in flight at a time, the goroutine that
// reads the connection does syncs and cold reads itself. If that takes long, another
// goroutine takes over reading (package handoff). So a slow disk holds up the other requests of the
// connection, pings included, for a few milliseconds at most.
//
// The server does not guess that a flush will follow a write. A client that expects to flush asks
// for a durable write, by FlagSync (blockstore/flush_ahead.go).
//
// # Encrypted connections
//
// If the connection knows its peer (package transport) and is not encrypted, frames go straight
// over its socket. If it is encrypted, TLS works between the outbox or the reader and the socket,
// within their calls (sealed.go). So both kinds use the same goroutines, gathered writes and
// polling.
//
// # A client in the server's process
//
// InProcessConn is the in-process transport. It spares most requests the frames and copies of a
// connection:
//
//  1. The sender itself reads data that are in the page cache, before Send returns.
//  2. Writes go to the goroutine that reads the connection on which the user's request came, if it
//     accepts work (package handoff). Otherwise, large writes go to a goroutine for such writes
//     (write_queue.go). They count as jobs of the client's session. Large and slow ones go on to
//     the workers.
//  3. All other requests take a connection in memory (pipe.go).
//
// # Invariants
//
//   - Every Call is handed back exactly once. Until then the connection may read or write the
//     call's memory, afterwards never.
//   - A reply is accepted only for a request that has been sent completely. Any other ends the
//     connection.
//   - Of each client (Hello.Client) the server applies only the newest session. When it answers a
//     Hello, nothing of an older session that changes data is being applied, or will be
//     (R2session).
//   - New sessions, fences, and clients that begin to read a snapshot are served only once the
//     metadata servers have confirmed, after the request came, that the server is current
//     (confirmation.go, R6revert).
//   - The fields that belong to the reader of a server's connection (see serverConn) may only be
//     used by the goroutine that owns the connection (package handoff).
//   - Memory is bounded: the client's by the calls that it was given, the server's by its limits on
//     connections and on the cost of jobs, which includes replies that the peer has not taken yet.
//     At the limit it stops reading. The windows keep a client below the limit unless more than
//     about 20 of its volumes saturate the disk at once, or the whole server is short of memory.
//
// # Locks
//
// queue.mu and outbox.mu come before Conn.mu and before serverConn.mu. sessions.mu and workers.mu
// are taken alone.
package wire

import (
	"errors"
)

const (
	// Version of the protocol, exchanged in Hello; part of the format.
	Version = 1

	RequestMagic = 0x31515350 // "PSQ1"
	ReplyMagic   = 0x31525350 // "PSR1"
	RequestSize  = 64
	ReplySize    = 40

	// MaxData is the most data bytes of one read or write. Larger ones are split by the sender.
	MaxData = 1 << 20
	// MaxSums is the most sums one frame carries: those of a whole 256 MiB chunk (OpTable) would be
	// 65536, so a table is asked for in parts of at most 16384 blocks.
	MaxSums = 16384
	// MaxPayload bounds any payload.
	MaxPayload = MaxData + 4*MaxSums
)

// Op is the operation of a request.
type Op uint8

const (
	// OpHello opens the session (R2session). Its payload is a Hello. The server ends an older
	// session of the same client, waits until nothing of it is being applied, and only then
	// answers. The reply has the server's number in aux1. In aux0 it has the protocol version, bit 32
	// if the server knows chunk.BlockSum, and bit 33 if it accepts further connections.
	OpHello Op = iota + 1
	// OpRead reads blocks as seen from `layer`: each from the highest layer, up to this one, that
	// has it.
	OpRead
	// OpWrite writes length bytes into the top layer.
	OpWrite
	// OpZero makes the range read as zeros and gives back its space.
	OpZero
	// OpFlush makes durable every write of `file` answered before it, on this server.
	OpFlush
	// OpFence raises the file's epoch to `epoch`, durably (R5). The reply lists the file's open
	// chunks. The server refuses an epoch lower than the file's as StaleEpoch, and any epoch as
	// NotAdmitted while it does not know that it is current (R6revert).
	OpFence
	// OpBump bumps chunks of `file` to the versions in the payload, a list of ChunkVersion,
	// durably (R4).
	OpBump
	// OpMarkClean names chunks (a list of ChunkVersion) that are clean: no write to them is in flight,
	// and all replicas have answered every earlier one (R5open). The server syncs them, and removes
	// those without newer writes from its activity log.
	OpMarkClean
	// OpTable reads the codes of a range (offset, length: multiples of 4 KiB) without data, as seen
	// from `layer`.
	OpTable
	// OpPing is answered at once. A client sends it with FlagFrozen before it reads a snapshot from
	// this server. That one is answered when the server knows that it is current (R6revert).
	OpPing
	// OpReadLayer (peers only) reads one layer alone, together with as many right below it as
	// `epoch` says, because they were merged into it. Absent means absent in all of these. It is
	// refused as NoLayer where the layer itself was merged or discarded.
	OpReadLayer
	// OpTableLayer (peers, and with FlagFrozen) is OpTable of one layer alone, in the same way. With
	// FlagFrozen it shows what was written since the layer below was frozen: every block that is not
	// absent. So the server refuses it as NoLayer if the layer, or the one right below those read, was
	// merged.
	OpTableLayer
	// OpAtomic writes whole blocks. The payload has one code per block, and at most MaxData of
	// data, for the blocks with a sum only. The write takes effect as a whole or not at all,
	// whatever crashes or fails, and is on stable storage when it is answered. Reconciling uses it
	// too (R5).
	OpAtomic
	// OpBegin creates `layer`, the next one of `file`, in the chunks that are being written, so that
	// the first writes after a snapshot need not wait for that. Until the first write to it, the layer
	// before it takes writes. A server that does not know OpBegin answers BadRequest, and creates the
	// layer when it is written.
	OpBegin
	// OpDigest is OpTable of at most MaxData, and also returns a chunk.Digest of each block, so that
	// replicas can be compared without sending their data (R23).
	OpDigest
	// OpDigestLayer is OpDigest of one layer alone, like OpTableLayer.
	OpDigestLayer
	// OpOwnTable is OpTable without the blocks that the replica reads from its pack. aux1 of the reply
	// is the ID of the pack, or 0.
	OpOwnTable
	// OpHistory asks the source of a rebuild about its recent writes. aux0 of the reply is Clean or 0.
	// Bit i of aux1 is set if the i-th MiB from `offset` on is unchanged since the version in `epoch`.
	// With FlagFormer and version 0, aux1 is History.CleanAt instead.
	OpHistory
)

// Flags of a request.
const (
	// FlagSync: a write is on stable storage when it is answered.
	FlagSync uint8 = 1 << iota
	// FlagPeer: sent by another chunk server for a rebuild. The version is checked, the epoch is
	// not.
	FlagPeer
	// FlagUnverified (peers only): an unverified replica answers too. A replica that becomes the
	// source asks others, which are unverified as well, for the blocks that do not verify in its
	// own files (R6other).
	FlagUnverified
	// FlagFormer (peers only): a replica answers whatever its state and version. The peer takes
	// only blocks that it knows to be current.
	FlagFormer
	// FlagFrozen (reads and tables of a client that has no lease): the layer takes no writes any
	// more (R10). The version is checked, the epoch is not.
	FlagFrozen
	// FlagClone (requests that change blocks): the file is a clone. A block that is absent in all of
	// its layers may show data of the parent, which the server does not know, and which no loss of
	// power must hide.
	FlagClone
	// FlagDiscard (OpWrite): like OpZero, the write may use the disk's reserve, for example because
	// the client has zeroed a part of its blocks for a discard.
	FlagDiscard
	// FlagOwn (reads of peers): the blocks that the replica reads from its pack are absent. Older
	// servers have no packs.
	FlagOwn
)

// Status of a reply. aux0 and aux1 tell more:
//
//   - StaleEpoch, StaleVersion: what the server has.
//   - Corrupt, Lost: the block number.
//   - NoLayer, to chunk servers: the layer that this one is a part of now (storeapi.ErrMerged).
//   - An OpFlush that has failed, in aux1: one more than the index of a chunk whose replica is the
//     reason; 0: it may be any.
type Status uint8

const (
	OK Status = iota
	StaleEpoch
	StaleVersion
	NoChunk      // the server does not hold the chunk
	StaleReplica // its replica is not a member
	Unverified   // its replica is unverified, and may not be served yet (R6)
	NoSpace
	IOError
	BadSum     // the request's data do not match its sums (damaged on the way)
	Corrupt    // stored data do not match their sum
	BadRequest // out of bounds, unaligned, unknown op
	NotAdmitted
	SessionOver
	Lost      // no good copy of a block was left
	NoLayer   // the layer, or the one that it is compared with, was merged into another and cannot be read by itself
	Forbidden // the other side's certificate does not give it the right to such a session
	Full      // the server has as many connections as it can take
)

// Load says how clients use a server. A higher value leaves less to rebuilds.
type Load uint8

// The loads.
const (
	Light   Load = iota
	Busy         // many requests or bytes
	Seeking      // few requests, which saturate the disk
)

// Clean in aux0 of a good reply to OpHistory: the replica is not in the activity log (R7clean).
const Clean = 1

// Cached in aux1 of a good reply to OpRead: the read did not need the disk, so the reply does not
// show that the disk works.
const Cached = 1

// ErrProtocol marks a frame that is not of this protocol; the connection is closed.
var ErrProtocol = errors.New("wire: protocol violation")

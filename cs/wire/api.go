package wire

import (
	"pstorage/cs/chunk"
	"pstorage/cs/wire/handoff"
)

// Call is a request and its reply. The caller fills in the first part, the connection the second.
// The call belongs to the connection until it is passed back to Done. After that it may be reused.
type Call struct {
	Op      Op
	Flags   uint8
	Chunk   chunk.ID // File alone for OpFlush, OpFence, OpBump, OpMarkClean, OpBegin
	Layer   uint32
	Epoch   uint64 // OpReadLayer, OpTableLayer, OpDigestLayer: how many layers right below were merged into this one
	Version uint64
	Offset  uint32        // in the chunk, bytes
	Length  uint32        // bytes
	Sums    []uint32      // OpWrite: one per block touched; OpAtomic: codes
	Data    []byte        // OpWrite, OpAtomic: the data; not copied, so the caller must not change them until Done
	Buffer  Buffer        // OpWrite: the buffer that has Data, if it may be retained (InProcessConn); else nil
	Team    *handoff.Team // nil, or the pool that may do an OpWrite itself (InProcessConn), or read the reply inline (inline_read.go)
	Body    []byte        // other payloads: encoded lists
	Done    Completer
	Owner   any

	// Err is set if the connection failed before a reply came (wraps ErrConn); the fields below then
	// mean nothing. If the data of a reply do not verify, Status is Corrupt, and Aux0 has the block.
	// If a block of a read is lost, Status is Lost, but Codes and Dst are complete.
	Err        error
	Status     Status
	Aux0, Aux1 uint64
	Codes      []uint32       // OpRead, OpTable, OpDigest and their Layer variants: one per block; existing capacity is reused
	Digests    []chunk.Digest // OpDigest, OpDigestLayer: likewise
	// Dst receives the verified data of OpRead, Length bytes, with zeros for blocks without data. The
	// caller provides it. Reads with FlagPeer and OpReadLayer use it too.
	Dst []byte
	// Skip has the blocks of a read whose place in Dst is left untouched, so that other calls can fill
	// it meanwhile. They are not verified, and may be lost. The server does not know of it.
	Skip  BlockSet
	Reply []byte // payload of other replies
}

// Buffer is memory with a reference count. It is reused only after as many calls of Release as of
// Retain.
type Buffer interface {
	Retain()
	Release()
}

// Completer receives completed calls.
type Completer interface {
	// CompleteCalls receives one or more calls that name this completer. It is called by the goroutine
	// that reads the connection, or by Send if the connection has failed. It must not block. The slice
	// is valid only during the call.
	CompleteCalls(batch []*Call)
}

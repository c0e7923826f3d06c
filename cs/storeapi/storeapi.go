// Package storeapi has the requests and errors that the wire protocol and the chunk store share.
// It is separate from package store so that clients do not link the store and its database.
package storeapi

import "pstorage/cs/chunk"

// Access has the part of a request that decides whether it is admitted. The store compares it with
// its durable state, under the replica's lock (R2).
type Access struct {
	Epoch      uint64
	Version    uint64
	Layer      uint32
	Peer       bool   // from a chunk server: the version is compared, the epoch is not
	Unverified bool   // reads may use an unverified replica: the reader verifies each block
	CatchUp    bool   // for the server's own catch-up of an unverified replica, which no other replica admits
	Below      uint32 // for reads of one layer: how many layers right below it were merged into it, here or elsewhere
	Frozen     bool   // reads of a layer that takes no writes any more: the version is compared, the epoch is not
	Clone      bool   // changes of a clone, whose absent blocks may show data of its parent, which are not here
	Former     bool   // reads of any replica, at any version: the reader accepts only blocks that it knows to be current
	Summed     bool   // writes whose sums this process has made from these very data, so they need not be verified
	Discard    bool   // writes that may use the disk's reserve, as discards do
	Own        bool   // reads that leave out the blocks of the replica's pack
}

// ChunkVersion is a chunk of a file, with a version.
type ChunkVersion struct {
	Index   uint32
	Version uint64
}

// Read is one of the reads that ReadNow does together.
type Read struct {
	Chunk  chunk.ID
	Access Access
	Off    uint32
	Length uint32
	Codes  []uint32
	Dst    []byte // the data are appended to it; after an error, in any state
	Err    error
	// Uncached reports that Err is ErrWouldBlock only because the data was not in the page cache.
	// From Linux 6.12 on, the kernel has then started to read it.
	Uncached bool
}

// DataPath is the part of a store.Engine that the wire protocol serves. All methods may be called
// from any goroutine. Writes may replace a chunk.BlockCRC in their arguments by its chunk.BlockSum.
// If a comment says "durably", the method has synced its effect before it returns. Such calls share
// syncs.
type DataPath interface {
	// Write stores data at off in the top layer. sums has one entry for each block touched (package
	// wire says of which bytes). When Write returns, the operating system has the data or, with sync,
	// they are on stable storage. The chunk is in the activity log, durably, before the first byte
	// changes.
	Write(id chunk.ID, a Access, off uint32, data []byte, sums []uint32, sync bool) error
	// Zero makes length bytes at off read as zeros. It frees the space of whole blocks, and overwrites
	// the rest.
	Zero(id chunk.ID, a Access, off, length uint32, sync bool) error
	// WriteAtomic stores at most store.MaxAtomic whole blocks with the given codes. data has the
	// packed data of those with a sum. After any crash or error, either all blocks are stored or none.
	// They are on stable storage when WriteAtomic returns, and no read sees only some of them.
	WriteAtomic(id chunk.ID, a Access, off uint32, codes []uint32, data []byte) error
	// Read fills codes, one for each block of the range, and appends the data of the blocks that have
	// a sum to dst, which it returns. It does not verify the sums; the reader does.
	Read(id chunk.ID, a Access, off, length uint32, codes []uint32, dst []byte) ([]byte, error)
	// ReadNow does several reads together, quickly if their data are in the page cache. Reads that
	// would have to wait fail with ErrWouldBlock.
	ReadNow(reads []Read)
	// ReadLayer is Read of a.Layer alone, with the a.Below layers that were merged into it.
	ReadLayer(id chunk.ID, a Access, off, length uint32, codes []uint32, dst []byte) ([]byte, error)
	// Table fills codes without reading data. With alone, it covers only a.Layer, with the a.Below
	// layers that were merged into it. With a.Frozen as well, it shows what was written since the
	// layer below those was frozen, and fails with ErrNoLayer if that layer is gone.
	Table(id chunk.ID, a Access, off, length uint32, codes []uint32, alone bool) error
	// Digests is Table, but it also reads the data and fills digests, one for each block.
	Digests(id chunk.ID, a Access, off, length uint32, codes []uint32, digests []chunk.Digest, alone bool) error
	// Conclusive reports whether every write to the range, since the chunk was last clean, is known to
	// have changed the codes of its blocks. Replicas in sync differ by at most one write to a block
	// (R3). So if all of them say yes, their codes show every difference (R23).
	Conclusive(id chunk.ID, off, length uint32) bool

	// Flush makes all writes durable that the file got before the call. epoch must be the file's. If
	// it fails because written data may be lost (R8), every later Flush fails too, until the replica
	// is no member any more. So a caller may flush ahead of time, and ignore the result.
	Flush(file, epoch uint64) error
	// BeginLayer creates the file's next layer, durably, in the chunks that are in the activity log,
	// so that the first writes after a snapshot need not wait for that. Until the first write to the
	// new layer, the layer before it takes writes.
	BeginLayer(file, epoch uint64, layer uint32) error
	// MarkClean syncs chunks that the holder has found clean, and removes those without newer writes
	// from the activity log (R5open).
	MarkClean(file, epoch uint64, chunks []ChunkVersion) error
	// Fence raises the file's epoch durably and returns its open chunks (R5).
	Fence(file, epoch uint64) (open []ChunkVersion, err error)
	// BumpVersions bumps versions, durably. It refuses a version lower than the chunk's as stale. With
	// epoch 0, the call comes from the metadata servers, and no epoch is compared.
	BumpVersions(file, epoch uint64, chunks []ChunkVersion) error
}

// Part is one write of a batch. WriteBatch sets Err.
type Part struct {
	Off  uint32
	Data []byte
	Sums []uint32
	Err  error
}

// BatchWriter is implemented by engines that can do several writes at once.
type BatchWriter interface {
	// WriteBatch does writes of whole blocks, each of which begins where the one before it ends. The
	// effect is that of calling Write for each in order, without sync. Together they take one write of
	// the file, which costs much less than several.
	WriteBatch(id chunk.ID, a Access, batch []Part)
}

// QueuedRead is a read in a ReadQueue.
type QueuedRead struct {
	Read
	Owner any // for the caller's use
}

// ReadQueue does reads that wait for the disk, without a goroutine for each.
type ReadQueue interface {
	// Start starts reads without waiting. It returns those that it has refused, in any state and in
	// the memory of the argument. The caller repeats them with DataPath.Read.
	Start(reads []*QueuedRead) (refused []*QueuedRead)
}

// QueueReader is implemented by engines that have read queues.
type QueueReader interface {
	// NewReadQueue returns a queue that passes each started read to done exactly once, in batches and
	// from one goroutine at a time. A read that failed has ErrWouldBlock, and DataPath.Read reports
	// the reason. done must not block, and must not keep the slice.
	NewReadQueue(done func([]*QueuedRead)) ReadQueue
}

// OwnTabler is implemented by engines whose replicas can have packs.
type OwnTabler interface {
	// OwnTable is Table without the blocks of the replica's pack. It returns the ID that the pack had
	// at the same instant, or 0.
	OwnTable(id chunk.ID, a Access, off, length uint32, codes []uint32) (pack uint64, err error)
}

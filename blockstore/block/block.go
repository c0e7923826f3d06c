// Package block defines the interface of a block device that all parts of pstorage share. The front
// ends (NBD, iSCSI) submit requests to a Device; memory, replicated volumes, clones and images
// implement it.
//
// # DESIGN
//
// The interface is asynchronous and batched, because both sides are. A front end reads many
// requests with one system call, and a replicated volume gets many replies with one system call.
// Each can pass them on with one call.
//
// Invariants:
//   - Every submitted request is completed exactly once, by one call of its Completer, with Err set
//     or nil.
//   - Until then the request and its buffers belong to the device; afterwards to the submitter.
//   - If overlapping requests are in flight together, the device chooses their order, for each
//     block separately. A read that overlaps a write in flight gets the old or the new bytes of
//     each sector.
//   - A Flush covers every write that completed before the flush was submitted. It fails if one of
//     them may have been lost since.
package block

import (
	"context"
	"errors"
	"fmt"

	"pstorage/cs/wire/handoff"
)

const (
	// SectorSize is the smallest unit that a device addresses: offsets and lengths are multiples of
	// it.
	SectorSize = 512
	// Size is the size of a block: the unit of checksums, and of what a layer or a clone has.
	Size = 4096
	// MaxTransfer is the most bytes that one Read, Write or CompareAndWrite may carry: 32 MiB.
	MaxTransfer = 32 << 20
)

// Op is the operation of a request.
type Op uint8

const (
	// Read fills Data from Offset.
	Read Op = iota + 1
	// Write stores Data at Offset.
	Write
	// Flush makes all writes durable that completed before it. Offset and Length are ignored.
	Flush
	// WriteZeroes makes Length bytes at Offset read as zeros. The device frees their space unless
	// NoUnmap is set.
	WriteZeroes
	// Discard frees the space of Length bytes at Offset. On every device of this project they read
	// as zeros afterwards.
	Discard
	// CompareAndWrite writes Data at Offset if the bytes there equal Compare, atomically with
	// regard to every other request to the device. Otherwise it fails with ErrMiscompare and sets
	// Miscompare. It carries at most MaxCompare bytes.
	CompareAndWrite
)

// MaxCompare is the most bytes that a CompareAndWrite may carry.
const MaxCompare = 64 << 10

// Flags modify a request. The bits from PrivateFlag on are reserved for a device's own requests.
type Flags uint16

const (
	// FUA: the data of this write (Write, WriteZeroes, Discard, CompareAndWrite) is durable when it
	// completes.
	FUA Flags = 1 << iota
	// NoUnmap asks the device to keep the space of a WriteZeroes reserved, if it can.
	NoUnmap
	// Atomic: this Write takes effect as a whole or, if anything fails, not at all. Only an
	// AtomicWriter accepts it, within its limits.
	Atomic
	// RetriesNoSpace: after ErrNoSpace, the submitter repeats this request until there is space. The
	// device fails it early, so that it does not delay requests for the same blocks.
	RetriesNoSpace
	// UsesReserve: like a discard, this Write may use the reserve of full disks.
	UsesReserve
	// ImpliedFUA accompanies an FUA that the front end has added, because its clients may never flush.
	// A device may ignore that FUA only if the administrator has enabled its write cache.
	ImpliedFUA
	// PrivateFlag is the lowest bit that this package does not define. It must remain the last
	// constant.
	PrivateFlag
)

// Request is one operation. The submitter fills in the exported fields, and may reuse the request
// once it is complete.
type Request struct {
	Op     Op
	Flags  Flags
	Offset int64 // bytes; a multiple of SectorSize
	Length int64 // bytes; a multiple of SectorSize; equal to len(Data) for operations with Data
	// Data is the destination of a Read, the source of a Write and a CompareAndWrite. The device does
	// not touch it after completion, unless it has retained the Buffer.
	Data    []byte
	Compare []byte // CompareAndWrite: len(Data) bytes
	// Buffer, if set, is the memory that the Data of a Write lie in. It spares a device a copy if a
	// disk may still read the data after the request has completed.
	Buffer Buffer
	// Team, if set, is used in place of the one that Done returns. It is for the product's own devices
	// that pass a request on. Other programs leave it nil.
	Team *handoff.Team

	// Done receives the request when it is complete.
	Done Completer
	// Tag is for the submitter; the device ignores it.
	Tag uint64
	// Owner is for the submitter; the device ignores it.
	Owner any

	// Err is the result: nil, or one of this package's errors, possibly wrapped with names.
	Err error
	// Miscompare is the index in Data of the first byte that differed (ErrMiscompare).
	Miscompare int

	// State is for the device, between Submit and completion.
	State any
}

// Buffer is memory with a reference count. It may be reused when it was released as often as it was
// retained. Both methods may be called from any goroutine, but Retain only while another reference
// exists.
type Buffer interface {
	Retain()
	Release()
}

// Completer takes completed requests back.
type Completer interface {
	// Complete is called with one or more completed requests that name this completer. The call may
	// come from any goroutine, and from within Submit. It must not block, as the device may make it
	// from the goroutine that reads the replies to other requests. The slice is valid only during
	// the call.
	Complete(batch []*Request)
}

// Extent is a range of bytes with one status.
type Extent struct {
	Offset, Length int64
	// Allocated: the range takes up space. Zero: it reads as zeros. A hole is not allocated, and
	// reads as zeros.
	Allocated, Zero bool
}

// Device is a sparse, byte-addressed block device. All methods may be called from any goroutine.
type Device interface {
	// Size returns the current size in bytes. It may grow while the device is open.
	Size() int64

	// Submit starts all requests of the batch, and waits for none. It validates each (Check), and
	// completes an invalid one with the error. The caller may reuse the slice when Submit returns.
	Submit(batch []*Request)

	// Extents describes up to length bytes from offset, as at least one and at most max consecutive
	// extents without gaps. The first one begins at offset.
	Extents(ctx context.Context, offset, length int64, max int) ([]Extent, error)

	// Close flushes, completes all requests in flight and closes the device. Requests submitted
	// afterwards fail with ErrClosed.
	Close() error
}

// Errors that callers handle differently. Devices wrap them with the names of volume, chunk and
// server.
var (
	ErrRange       = errors.New("request is beyond the end of the device")
	ErrInvalid     = errors.New("invalid request")
	ErrReadOnly    = errors.New("device is read-only")
	ErrNoSpace     = errors.New("no space left in the cluster")
	ErrMiscompare  = errors.New("compared data does not match")
	ErrIO          = errors.New("input/output error")
	ErrCorrupt     = errors.New("checksum mismatch on every replica")
	ErrClosed      = errors.New("device is closed")
	ErrLostLease   = errors.New("the lease on the volume was lost")
	ErrLostWrites  = errors.New("unflushed writes were lost")                                       // returned by a Flush (Lossy)
	ErrLostData    = fmt.Errorf("data was lost because no intact replica remained%.0w", ErrCorrupt) // omits its text: a server may be lost instead
	ErrUnavailable = errors.New("no replica is currently available")
)

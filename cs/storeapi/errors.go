package storeapi

import (
	"errors"
	"fmt"

	"pstorage/cs/chunk"
)

// Errors that callers handle differently. An engine wraps them with the name of the chunk, so use
// errors.Is and errors.As. Only ErrWouldBlock is returned unwrapped, because it is part of the fast
// path.
var (
	ErrNoChunk      = errors.New("this chunk server has no replica of the chunk")
	ErrStaleReplica = errors.New("replica is stale")
	ErrUnverified   = errors.New("replica is unverified after an unclean shutdown")
	ErrNoLayer      = errors.New("the layer was merged into another layer")
	ErrNoSpace      = errors.New("no space for new data")
	ErrIO           = errors.New("input/output error")
	ErrBadSum       = errors.New("received data does not match its checksums")
	ErrInvalid      = errors.New("invalid request")
	ErrWouldBlock   = errors.New("operation would block on disk I/O")
	ErrPackAway     = errors.New("the replica's pack cannot be read at the moment")
	ErrClosed       = errors.New("store is closed")
)

// ErrFlushedUnverified is the ErrUnverified of a flush that has made every write durable, except
// for those whose loss is recorded (R9early). Some blocks may still be torn.
var ErrFlushedUnverified = fmt.Errorf("flushed, but a %w", ErrUnverified)

// ErrStaleEpoch: the request's epoch is not the file's (R2).
type ErrStaleEpoch struct{ Have uint64 }

func (e ErrStaleEpoch) Error() string {
	return fmt.Sprintf("stale lease: the file's epoch is %d", e.Have)
}

// ErrStaleVersion: the request's version is not the replica's (R2).
type ErrStaleVersion struct{ Have uint64 }

func (e ErrStaleVersion) Error() string {
	return fmt.Sprintf("stale version: the replica is at version %d", e.Have)
}

// ErrMerged is the ErrNoLayer for a chunk server that reads a single layer: the layer is a part of
// Into now (store.LayerSet.Next).
type ErrMerged struct{ Into uint32 }

func (e ErrMerged) Error() string { return fmt.Sprintf("%v: %d", ErrNoLayer, e.Into) }

// Is makes it an ErrNoLayer.
func (e ErrMerged) Is(target error) bool { return target == ErrNoLayer }

// ErrCorrupt: the stored data of a block do not match its sum.
type ErrCorrupt struct{ Block uint32 }

func (e ErrCorrupt) Error() string { return fmt.Sprintf("checksum mismatch in block %d", e.Block) }

// ErrLost: no good copy of a block was left.
type ErrLost struct{ Block uint32 }

func (e ErrLost) Error() string {
	return fmt.Sprintf("block %d is lost: no intact replica remained", e.Block)
}

// ChunkError is an error with the chunk that it is about.
type ChunkError struct {
	ID  chunk.ID
	Err error
}

func (e *ChunkError) Error() string { return "chunk " + e.ID.String() + ": " + e.Err.Error() }

func (e *ChunkError) Unwrap() error { return e.Err }

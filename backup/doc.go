// Package backup exports snapshots as streams (package stream), and imports them.
//
// # DESIGN
//
// Invariants:
//
//   - An export has a record for each range in which the snapshot has data or, if it is
//     incremental, that may have changed since the base. It reads each range once, and writes the
//     records in the order of their offsets.
//   - An import writes only data that were verified against the stream's checksums. It notes an
//     offset only when all data before it are on stable storage. So a later import can continue
//     from that offset, with a stream of the same snapshot and base, and leaves the volume as if
//     the first one had never stopped.
//   - An import succeeds only when it has read the stream's end and all data are on stable storage.
//     Until then no client may use the volume. The caller ensures that: the metadata servers keep
//     the volume closed, and open it with one entry of their log.
//
// Goroutines: in an export, one finds the ranges and starts the reads, as many at a time as there
// are buffers. The caller's own goroutine writes the records. An import runs only on the caller's
// goroutine, with as many writes in flight.
package backup

import (
	"context"
	"fmt"

	"pstorage/backup/stream"
	"pstorage/blockstore/block"
)

const (
	// buffers is how many reads or writes are in flight at a time.
	buffers = 16
	// extentsAt is how many extents one call asks for.
	extentsAt = 1024
	// extentsOf is the most bytes that one call asks about, so that no answer takes long.
	extentsOf = 16 << 30
)

// transfer is one read or write of a device, with a buffer of its own.
type transfer struct {
	request block.Request
	buffer  []byte
	done    chan struct{}
	busy    bool // of an import: the request is in flight
}

func newTransfers() []*transfer {
	all := make([]*transfer, buffers)
	for i := range all {
		all[i] = &transfer{buffer: make([]byte, stream.MaxData), done: make(chan struct{}, 1)}
	}
	return all
}

// Complete implements block.Completer.
func (p *transfer) Complete([]*block.Request) { p.done <- struct{}{} }

// submit starts the request.
func (p *transfer) submit(d block.Device, op block.Op, offset, length int64) {
	p.request = block.Request{Op: op, Offset: offset, Length: length, Done: p}
	if op == block.Read || op == block.Write {
		p.request.Data = p.buffer[:length]
	}
	d.Submit([]*block.Request{&p.request})
}

// wait waits for the request and returns its error.
func (p *transfer) wait() error {
	<-p.done
	if err := p.request.Err; err != nil {
		return fmt.Errorf("%v %d bytes at %d: %w", p.request.Op, p.request.Length, p.request.Offset, err)
	}
	return nil
}

// Changed describes where a snapshot may differ from its base, in the form of block.Device.Extents:
// Allocated means that the range may differ, Zero that it reads as zeros.
type Changed func(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error)

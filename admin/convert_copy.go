package admin

import (
	"context"
	"errors"
	"io"

	"golang.org/x/sync/errgroup"

	"pstorage/admin/image"
	"pstorage/backup"
	"pstorage/blockstore/block"
)

const (
	copyPiece    = 1 << 20
	copyInFlight = 16
)

// copyDisk copies the nonzero blocks to a disk that reads as zeros.
func copyDisk(ctx context.Context, to io.WriterAt, from image.Disk) error {
	group, going := errgroup.WithContext(ctx)
	group.SetLimit(copyInFlight)
	for at := int64(0); at < from.Size() && going.Err() == nil; {
		extents, err := from.Extents(going, at, from.Size()-at, 1024)
		if err != nil {
			return errors.Join(err, group.Wait())
		}
		for _, e := range extents {
			for end := e.Offset + e.Length; at < end && going.Err() == nil; at += min(copyPiece, end-at) {
				if offset, length := at, min(copyPiece, end-at); !e.Zero {
					group.Go(func() error { return copyPart(to, from, offset, length) })
				}
			}
		}
	}
	return errors.Join(group.Wait(), ctx.Err())
}

func copyPart(to io.WriterAt, from io.ReaderAt, offset, length int64) error {
	data := make([]byte, length)
	if _, err := from.ReadAt(data, offset); err != nil {
		return err
	}
	for at, run := range backup.NonZero(data, block.Size) {
		if _, err := to.WriteAt(run, offset+int64(at)); err != nil {
			return err
		}
	}
	return nil
}

// deviceFile reads and writes whole sectors of a device synchronously.
type deviceFile struct{ block.Device }

// ReadAt implements io.ReaderAt.
func (d deviceFile) ReadAt(p []byte, offset int64) (int, error) {
	return d.transfer(block.Read, p, offset)
}

// WriteAt implements io.WriterAt.
func (d deviceFile) WriteAt(p []byte, offset int64) (int, error) {
	return d.transfer(block.Write, p, offset)
}

func (d deviceFile) transfer(op block.Op, p []byte, offset int64) (int, error) {
	if err := submitAndWait(d, &block.Request{Op: op, Offset: offset, Length: int64(len(p)), Data: p}); err != nil {
		return 0, err
	}
	return len(p), nil
}

// requestDone is a Completer that waits for one request.
type requestDone chan struct{}

// Complete implements block.Completer.
func (c requestDone) Complete([]*block.Request) { close(c) }

func submitAndWait(d block.Device, r *block.Request) error {
	done := make(requestDone)
	r.Done = done
	d.Submit([]*block.Request{r})
	<-done
	return r.Err
}

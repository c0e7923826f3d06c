package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"pstorage/admin/size"
	"pstorage/blockstore/block"
)

const (
	spoolPiece = 1 << 20
	// spoolReserve is the free space that a temporary file leaves to the daemons of the host, or a
	// twentieth of a smaller file system.
	spoolReserve = 1 << 30
)

// Spool copies a stream to a temporary file, for formats that cannot be read in order. The file has
// no name, so nothing is left if this process is killed. expected is its length, if that is known.
// The caller closes the part's file.
func Spool(ctx context.Context, r io.Reader, expected int64) (Part, error) {
	dir := cmp.Or(os.Getenv("TMPDIR"), "/var/tmp") // /tmp is often in memory
	f, err := os.CreateTemp(dir, "pstorage-convert-")
	if err != nil {
		return Part{}, fmt.Errorf("create a temporary file: %w; set TMPDIR to a writable directory", err)
	}
	p := Part{File: f}
	if err = cmp.Or(os.Remove(f.Name()), checkSpace(f, dir, expected)); err == nil {
		p.Size, err = fillSpool(ctx, f, dir, r)
	}
	if err != nil {
		return Part{}, errors.Join(err, f.Close())
	}
	return p, nil
}

func fillSpool(ctx context.Context, f *os.File, dir string, r io.Reader) (length int64, err error) {
	for buffer := make([]byte, spoolPiece); ; {
		n, err := ReadFull(r, buffer)
		if err = cmp.Or(context.Cause(ctx), err); err != nil {
			return 0, err
		}
		if !block.IsZero(buffer[:n]) {
			if err := checkSpace(f, dir, int64(n)); err != nil {
				return 0, err
			}
			if _, err := f.WriteAt(buffer[:n], length); err != nil {
				return 0, err
			}
		}
		if length += int64(n); n < len(buffer) {
			return length, f.Truncate(length)
		}
	}
}

func checkSpace(f *os.File, dir string, needed int64) error {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &fs); err != nil {
		return err
	}
	free := int64(fs.Bavail)*fs.Bsize - min(spoolReserve, int64(fs.Blocks)*fs.Bsize/20)
	if needed > free {
		return fmt.Errorf("%s lacks the space for a temporary copy of the image (%s available); set TMPDIR to another directory",
			dir, size.Format(uint64(max(free, 0))))
	}
	return nil
}

// ReadFull fills a buffer, or a part of it at the end of the input. Unlike io.ReadFull, it does not
// confuse that end with an io.ErrUnexpectedEOF of the reader.
func ReadFull(r io.Reader, b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var more int
		more, err = r.Read(b[n:])
		n += more
	}
	if errors.Is(err, io.EOF) {
		return n, nil
	}
	return n, err
}

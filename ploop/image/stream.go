package image

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
)

// Send writes a disk that does not change meanwhile as one image of version 2, from its first byte
// to its last. So w can be a pipe.
func (d *Disk) Send(ctx context.Context, w io.Writer) error {
	head, err := Header{Version: 2, Cluster: d.cluster, state: stateClosed}.sized(d.Size(), sector)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(w, piece) // it keeps its first error for Flush
	_, _ = out.Write(head.encode())
	next := uint32(head.DataStart / d.cluster)
	for cluster := range head.entries {
		entry := uint32(0)
		if d.stored(cluster) {
			entry, next = next, next+1
		}
		_, _ = out.Write(binary.LittleEndian.AppendUint32(out.AvailableBuffer(), entry))
	}
	data := make([]byte, d.cluster)
	_, _ = out.Write(data[:head.DataStart-head.tableEnd()])
	for cluster := range head.entries {
		if !d.stored(cluster) {
			continue
		}
		n, err := d.ReadAt(data, cluster*d.cluster)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		clear(data[n:])
		if _, err := out.Write(data); err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
	}
	return out.Flush()
}

// Receive writes the image that r has to an empty file, and makes it durable. It fails with
// ErrDamaged or ErrFormat if the image is not whole, as when its sender was interrupted.
func Receive(ctx context.Context, file File, r io.Reader) error {
	buffer := make([]byte, piece)
	length := int64(0)
	for ended := false; !ended; {
		n, err := io.ReadFull(r, buffer)
		if ended = errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF); err != nil && !ended {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if length == 0 {
			if _, err := decodeHeader(buffer[:n]); err != nil {
				return err
			}
		}
		if _, err := file.WriteAt(buffer[:n], length); err != nil {
			return err
		}
		length += int64(n)
	}
	report, err := Check(file)
	switch {
	case err != nil:
		return err
	case length < report.Header.DataStart:
		return damaged("the stream ends at offset %d, before the data area", length)
	case len(report.Findings) > 0:
		return damaged("the received image is inconsistent: %s", report.Findings[0].Text)
	}
	return file.Sync()
}

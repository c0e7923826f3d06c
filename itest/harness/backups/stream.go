package backups

import (
	"io"
	"os"

	"golang.org/x/sys/unix"

	"pstorage/itest/harness/nbd"
)

// streamDepth is how many requests of 1 MiB a stream keeps in flight. nbdcopy sends one small
// request at a time when it uses a pipe, which would slow restic down.
const streamDepth = 8

// newPipe returns a pipe that buffers 1 MiB.
func newPipe() (r, w *os.File, err error) {
	if r, w, err = os.Pipe(); err == nil {
		_, _ = unix.FcntlInt(w.Fd(), unix.F_SETPIPE_SZ, mib) // a smaller pipe also works
	}
	return r, w, err
}

// readVolume copies a volume to w.
func readVolume(uri string, w io.Writer) error {
	return stream(uri, nbd.CmdRead, func([]byte) (int, error) { return 0, nil }, w.Write)
}

// writeVolume fills a volume from r, and flushes it.
func writeVolume(uri string, r io.Reader) error {
	fill := func(p []byte) (int, error) { return io.ReadFull(r, p) }
	return stream(uri, nbd.CmdWrite, fill, io.Discard.Write)
}

// stream sends a command for each block of a volume. It passes the block's buffer to before and
// after, each in ascending order.
func stream(uri string, command uint16, before, after func([]byte) (int, error)) error {
	client, err := nbd.Connect(uri)
	if err != nil {
		return err
	}
	defer client.Close()
	var buffers [streamDepth][]byte
	var results [streamDepth]chan error
	for i := range buffers {
		buffers[i], results[i] = make([]byte, mib), make(chan error, 1)
	}
	blocks := client.Size / mib
	for block := range blocks + streamDepth {
		data, result := buffers[block%streamDepth], results[block%streamDepth]
		if block >= streamDepth {
			if err = <-result; err == nil {
				_, err = after(data)
			}
		}
		if err == nil && block < blocks {
			if _, err = before(data); err == nil {
				op := &nbd.Op{Command: command, Offset: block * mib, Length: mib, Data: data}
				client.Submit(op, func(op *nbd.Op) { result <- op.Err })
			}
		}
		if err != nil {
			return err
		}
	}
	return client.Flush()
}

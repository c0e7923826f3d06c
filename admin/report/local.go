package report

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"
)

const (
	// socketTime bounds how long a report through a socket may take.
	socketTime = 30 * time.Second
	socketEnd  = ".sock"
)

// Listen makes reports for whoever connects to this process's socket in a directory that only its
// owner can enter, until the context ends.
func (p *Process) Listen(ctx context.Context, dir string, log *slog.Logger) error {
	listener, err := p.listen(dir)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				_ = conn.SetDeadline(time.Now().Add(socketTime))
				err = errors.Join(p.Write(conn), conn.Close())
			}
			if err != nil {
				log.Info("cannot create a report", "error", err)
				time.Sleep(firstPause)
			}
		}
	}()
	return nil
}

func (p *Process) listen(dir string) (net.Listener, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	name := fnv.New64a()
	_, _ = io.WriteString(name, p.Daemon.Name)
	path := filepath.Join(dir, fmt.Sprintf("%s-%016x%s", p.Daemon.Kind, name.Sum64(), socketEnd))
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // left by an earlier process
		return nil, err
	}
	var listener net.Listener
	err := WithShortName(path, func(short string) (err error) {
		listener, err = net.Listen("unix", short)
		return err
	})
	if unix, ok := listener.(*net.UnixListener); ok {
		unix.SetUnlinkOnClose(false) // a successor may have its socket there already
	}
	return listener, err
}

// WithShortName calls f with another path of a socket, which is short enough for the kernel
// wherever its directory is.
func WithShortName(path string, f func(short string) error) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return f(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)))
}

// readSocket gets the report of the process behind a socket; nothing if it has ended.
func readSocket(ctx context.Context, path string) (text []byte, err error) {
	err = WithShortName(path, func(short string) error {
		conn, err := (&net.Dialer{}).DialContext(ctx, "unix", short)
		if err != nil {
			return nil // the process has ended, and left its socket
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		text, err = io.ReadAll(io.LimitReader(conn, maxReport))
		return errors.Join(err, ctx.Err())
	})
	return text, err
}

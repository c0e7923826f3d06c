package flushcheck

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pstorage/internal/lockfile"
)

// Errors that callers handle differently, besides ErrCode.
var (
	// ErrServer: the server cannot be reached, or has ended.
	ErrServer = errors.New("cannot connect to the server (pstorage-hwflush-check -l)")
	// ErrBusy: another client checks the same folder.
	ErrBusy = errors.New("another check is already running in this directory")
	// ErrForgotten: the folder has the files of a round that the server does not know.
	ErrForgotten = errors.New("inconclusive: the server has no record of the last round in this directory and may have been restarted")
)

// Machine tells the client's machine, and each of its boots, from others.
type Machine struct{ Host, Boot string }

// Client checks the disk of one folder. Call Judge, and then Write.
type Client struct {
	dir     *os.File // is locked
	link    *link
	subject subject
	flushed atomic.Int64
}

// Dial connects to a server, at HOST:PORT, to check the disk that has a folder.
func Dial(ctx context.Context, server string, code Code, dir string, m Machine) (c *Client, err error) {
	c = &Client{subject: subject{Host: m.Host, Boot: m.Boot}}
	if c.subject.Dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	if c.subject.Mount, err = mountPoint(c.subject.Dir); err != nil {
		return nil, err
	}
	if c.dir, err = os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0); err != nil {
		return nil, err
	}
	if err = lockfile.TryLock(c.dir); errors.Is(err, lockfile.ErrHeld) {
		err = ErrBusy
	}
	if err == nil {
		err = c.connect(ctx, server, code)
	}
	if err != nil {
		return nil, errors.Join(err, c.dir.Close())
	}
	return c, nil
}

func (c *Client) connect(ctx context.Context, server string, code Code) error {
	config, err := code.tlsConfig()
	if err != nil {
		return err
	}
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: handshakeTimeout}, Config: config}
	conn, err := dialer.DialContext(ctx, "tcp", server)
	switch {
	case errors.Is(err, ErrCode):
		return ErrCode
	case err != nil:
		return fmt.Errorf("%w: %w", ErrServer, err)
	}
	c.link = newLink(conn)
	return nil
}

// mountPoint returns the highest folder above dir that is on the same file system.
func mountPoint(dir string) (string, error) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return "", err
	}
	for ; dir != "/"; dir = filepath.Dir(dir) {
		var here, above unix.Stat_t
		if err := errors.Join(unix.Stat(dir, &here), unix.Stat(filepath.Dir(dir), &above)); err != nil || here.Dev != above.Dev {
			return dir, err
		}
	}
	return dir, nil
}

// Close ends the connection. The server keeps a round that Write has not ended.
func (c *Client) Close() error {
	_ = c.link.conn.Close() // the server may be gone
	return c.dir.Close()
}

// Judge has the server judge the round that was cut off. It returns nil if there is none. After
// ErrForgotten the client can go on.
func (c *Client) Judge(ctx context.Context) (*Verdict, error) {
	defer context.AfterFunc(ctx, func() { c.link.conn.Close() })()
	c.subject.Round = c.roundOnDisk()
	answer, err := c.link.ask(request{Hello: &c.subject})
	switch {
	case err != nil:
		return nil, err
	case answer.CutOff == nil && c.subject.Round != uuid.Nil:
		return nil, ErrForgotten
	case answer.CutOff == nil:
		return nil, nil
	}
	if err := answer.CutOff.check(); err != nil {
		return nil, err
	}
	found := make([]finding, answer.CutOff.Writers)
	for writer := range found {
		if found[writer], err = (ring{answer.CutOff.Round, writer}).examine(c.subject.Dir); err != nil {
			return nil, fmt.Errorf("cannot read the flushed data: %w", err)
		}
	}
	answer, err = c.link.ask(request{Found: found})
	if err == nil && answer.Verdict != nil {
		err = removeRings(c.subject.Dir)
	}
	return answer.Verdict, err
}

// roundOnDisk returns the round that the first file names. It is only a hint for the server.
func (c *Client) roundOnDisk() (round uuid.UUID) {
	if file, err := os.Open(ring{}.path(c.subject.Dir)); err == nil {
		_, _ = file.Read(round[:])
		file.Close()
	}
	return round
}

// Flushed returns how many blocks Write has flushed so far.
func (c *Client) Flushed() int64 { return c.flushed.Load() }

// Write runs a round with some writers, until the power fails or the context ends. It calls begun
// when the server has taken up the round. If it returns, it has removed its files, unless the
// server may still ask for them.
func (c *Client) Write(ctx context.Context, writers int, begun func()) error {
	o := outline{uuid.New(), writers}
	if err := o.check(); err != nil {
		return err
	}
	files, err := c.createRings(o)
	defer func() {
		for _, file := range files {
			file.Close() // all that matters was flushed
		}
	}()
	if err != nil {
		return errors.Join(err, removeRings(c.subject.Dir))
	}
	if _, err := c.link.ask(request{Begin: &o}); err != nil {
		return err
	}
	begun()
	group, ctx := errgroup.WithContext(ctx)
	for writer, file := range files {
		group.Go(func() error { return c.write(ctx, ring{o.Round, writer}, file) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	if _, err := c.link.ask(request{End: true}); err != nil {
		return err
	}
	return removeRings(c.subject.Dir)
}

func (c *Client) createRings(o outline) (files []*os.File, err error) {
	if err := removeRings(c.subject.Dir); err != nil {
		return nil, err
	}
	for writer := range o.Writers {
		file, err := ring{o.Round, writer}.create(c.subject.Dir)
		if err != nil {
			return files, err
		}
		files = append(files, file)
	}
	return files, c.dir.Sync()
}

// write writes and flushes as a chunk server does: through the page cache, with fdatasync.
func (c *Client) write(ctx context.Context, r ring, file *os.File) error {
	block := make([]byte, blockSize)
	for number := int64(ringBlocks); ctx.Err() == nil; number++ {
		r.encode(block, number)
		if _, err := file.WriteAt(block, place(number)); err != nil {
			return err
		}
		if err := unix.Fdatasync(int(file.Fd())); err != nil {
			return fmt.Errorf("cannot flush %s: %w", file.Name(), err)
		}
		if err := c.link.send(request{Flushed: &flushed{r.writer, number}}); err != nil {
			return fmt.Errorf("%w: %w", ErrServer, err)
		}
		c.flushed.Add(1)
	}
	return nil
}

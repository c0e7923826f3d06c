// Package source opens images that can only be read from beginning to end: pipes, and HTTP and NBD
// URLs.
//
// # DESIGN
//
// A Stream returns io.EOF only where its producer has ended it properly. A pipe cannot tell that
// from a producer that has died, so the caller must know the length, or the format must show it.
// Reads end with the context. A pipe has one goroutine, which ends with the pipe's next read.
package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path"
	"regexp"
	"strings"

	"pstorage/target/nbd"
)

// Unknown is the size of a stream that does not announce one.
const Unknown = -1

// Stdin is the name that stands for standard input.
const Stdin = "-"

// Errors that a caller may treat differently.
var (
	ErrURL     = errors.New("invalid URL")
	ErrCut     = errors.New("the transfer was interrupted")
	ErrChanged = errors.New("the file changed on the server during the transfer")
)

// Stream is an open source.
type Stream struct {
	io.ReadCloser
	Name string // for messages, without the secrets of a URL
	File string // the name whose extension shows the format; empty: none
	Size int64  // bytes, or Unknown
}

// SkipZeros advances over data that is known to be zeros, and returns its length.
func (s *Stream) SkipZeros() (int64, error) {
	if r, isNBD := s.ReadCloser.(*nbd.Reader); isNBD {
		return r.SkipZeros()
	}
	return 0, nil
}

var scheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+]*://`)

// IsURL reports whether a name has the form of a URL.
func IsURL(name string) bool { return scheme.MatchString(name) }

// Extension returns the extension of a file's name or a URL's path, without the dot.
func Extension(name string) string {
	if u, err := url.Parse(name); err == nil && IsURL(name) {
		name = u.Path
	}
	return strings.TrimPrefix(path.Ext(name), ".")
}

// IsStream reports whether a name is one for Open.
func IsStream(name string) bool {
	if name == Stdin || IsURL(name) {
		return true
	}
	info, err := os.Stat(name)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// Open opens a URL, a named pipe, or stdin.
func Open(ctx context.Context, name string, stdin io.Reader) (*Stream, error) {
	if name == Stdin {
		s := &Stream{Name: "standard input", Size: remaining(stdin)}
		s.ReadCloser = interruptible(ctx, func() (io.ReadCloser, error) { return io.NopCloser(stdin), nil })
		return s, nil
	}
	if !IsURL(name) {
		return &Stream{interruptible(ctx, func() (io.ReadCloser, error) { return os.Open(name) }), name, name, Unknown}, nil
	}
	u, err := url.Parse(name)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrURL, withoutURL(err))
	}
	s := &Stream{Name: u.Scheme + "://" + u.Host + u.EscapedPath()}
	if err := s.connect(ctx, u); err != nil {
		return nil, fmt.Errorf("%s: %w", s.Name, err)
	}
	return s, nil
}

func (s *Stream) connect(ctx context.Context, u *url.URL) error {
	switch u.Scheme {
	case "http", "https":
		d, err := startDownload(ctx, u)
		if err == nil {
			s.ReadCloser, s.Size, s.File = d, d.size, path.Base(u.Path)
		}
		return err
	case "nbd":
		return s.connectNBD(ctx, net.JoinHostPort(cmp.Or(u.Hostname(), "localhost"), cmp.Or(u.Port(), "10809")), u)
	case "nbd+unix":
		if socket := u.Query().Get("socket"); socket != "" {
			return s.connectNBD(ctx, "unix:"+socket, u)
		}
		return fmt.Errorf("%w: the socket is missing; use nbd+unix:///EXPORT?socket=PATH", ErrURL)
	}
	return fmt.Errorf("%w: the scheme must be http, https, nbd or nbd+unix", ErrURL)
}

func (s *Stream) connectNBD(ctx context.Context, address string, u *url.URL) error {
	r, err := nbd.NewReader(ctx, address, strings.TrimPrefix(u.Path, "/"))
	if err == nil {
		s.ReadCloser, s.Size = r, r.Size
	}
	return err
}

// remaining returns how much is left of an input that is a file or a device.
func remaining(in io.Reader) int64 {
	f, isFile := in.(*os.File)
	if !isFile {
		return Unknown
	}
	position, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return Unknown
	}
	end, _ := f.Seek(0, io.SeekEnd) // 0 after an error, and for devices without a size
	if _, err := f.Seek(position, io.SeekStart); err != nil || end <= position {
		return Unknown
	}
	return end - position
}

// interruptible opens and reads a pipe in a goroutine, because neither ends with a context.
func interruptible(ctx context.Context, open func() (io.ReadCloser, error)) io.ReadCloser {
	r, w := io.Pipe()
	stop := context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	go func() {
		defer stop()
		in, err := open()
		if err == nil {
			defer in.Close()
			_, err = io.CopyBuffer(w, struct{ io.Reader }{in}, make([]byte, 1<<20))
		}
		w.CloseWithError(err)
	}()
	return r
}

// withoutURL removes the URL from an error, since its query may hold a signature.
func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

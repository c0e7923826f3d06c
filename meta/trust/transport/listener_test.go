package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"pstorage/itest/harness/effort"
	"pstorage/meta/trust"
	"pstorage/meta/trust/trusttest"
)

// pipes is a listener of connections within the process, for virtual time.
type pipes struct {
	conns chan net.Conn
	once  sync.Once
	done  chan struct{}
}

func newPipes() *pipes { return &pipes{conns: make(chan net.Conn), done: make(chan struct{})} }

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error   { p.once.Do(func() { close(p.done) }); return nil }
func (p *pipes) Addr() net.Addr { return &net.UnixAddr{Name: "pipes"} }

func (p *pipes) dial() net.Conn {
	near, far := net.Pipe()
	p.conns <- far
	return near
}

// taken accepts all that come, and keeps them until the listener is closed.
func taken(l *Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
	}
}

func TestWhoStaysSilentIsSentAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := newPipes()
		l := endpoint(trusttest.New(t, "pcs1").Join("server", trust.Metadata), Closed).Listen(inner, everybody, nil)
		defer l.Close()
		go taken(l)
		begin, silent := time.Now(), inner.dial()
		if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Error(err)
		}
		if took := time.Since(begin); took != handshakeTimeout {
			t.Errorf("it took %v", took)
		}
	})
}

func TestThoseWhoStayDoNotKeepOthersOut(t *testing.T) {
	for what, says := range map[string]string{"silent": "", "turned away": "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "half a handshake": "\x16\x03\x01"} {
		synctest.Test(t, func(t *testing.T) {
			ours := trusttest.New(t, "pcs1")
			inner := newPipes()
			l := endpoint(ours.Join("server", trust.Metadata), Closed).Listen(inner, everybody, nil)
			defer l.Close()
			go taken(l)
			for range maxHalfOpen {
				c := inner.dial()
				defer c.Close()
				go func() { _, _ = io.WriteString(c, says) }()
			}
			synctest.Wait()
			begin := time.Now()
			c, err := endpoint(ours.Join("client", trust.Client), Closed).Client(t.Context(), inner.dial(), trust.Control, trust.Metadata)
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			defer c.Close()
			if took := time.Since(begin); took > halfOpenGrace {
				t.Errorf("%s: it took %v", what, took)
			}
		})
	}
}

// After a restart of the server all clients come at once. Nobody is sent away for that.
func TestACrowdGetsInOneAfterAnother(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		ours := trusttest.New(t, "pcs1")
		inner := newPipes()
		l := endpoint(ours.Join("server", trust.Metadata), Closed).Listen(inner, everybody, nil)
		defer l.Close()
		go taken(l)
		client := endpoint(ours.Join("client", trust.Client), Closed)
		var all sync.WaitGroup
		for range 2 * maxHalfOpen {
			all.Go(func() {
				c, err := client.Client(t.Context(), inner.dial(), trust.Control, trust.Metadata)
				if err != nil {
					t.Error(err)
					return
				}
				defer c.Close()
			})
		}
		all.Wait()
	})
}

// A server that is slow does not send clients away for it: they would only come back.
func TestACrowdWaitsForASlowServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours := trusttest.New(t, "pcs1")
		inner := newPipes()
		server := ours.Join("server", trust.Metadata)
		server.Revoked = func(uuid.UUID) bool { time.Sleep(2 * halfOpenGrace); return false } // as if there was much to compute
		l := endpoint(server, Closed).Listen(inner, everybody, nil)
		defer l.Close()
		go taken(l)
		client := endpoint(ours.Join("client", trust.Client), Closed)
		var all sync.WaitGroup
		for range maxHalfOpen + 32 {
			all.Go(func() {
				c, err := client.Client(t.Context(), inner.dial(), trust.Control, trust.Metadata)
				if err != nil {
					t.Error(err)
					return
				}
				defer c.Close()
			})
		}
		all.Wait()
	})
}

func TestClosingAListenerEndsWhatIsHalfOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := newPipes()
		joins := func(ctx context.Context, c *Conn) { _, _ = io.Copy(io.Discard, c) }
		l := endpoint(trusttest.New(t, "pcs1").Join("server", trust.Metadata), Closed).Listen(inner, everybody, joins)
		defer inner.dial().Close()
		joiner, err := Stranger(t.Context(), inner.dial(), "", func(tls.ConnectionState) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		defer joiner.Close()
		begin := time.Now()
		if err := l.Close(); err != nil || time.Since(begin) != 0 {
			t.Errorf("%v after %v", err, time.Since(begin))
		}
		if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Error(err)
		}
	})
}

func TestWhoJoinsGetsNowhereElse(t *testing.T) {
	ours := trusttest.New(t, "pcs1")
	joined := make(chan trust.Identity, 1)
	join := func(_ context.Context, c *Conn) {
		joined <- c.Peer
		_, _ = io.WriteString(c, "who are you?")
	}
	// An Access that lets anybody in for the protocol does not count.
	address, peers := serve(t, endpoint(ours.Join("server", trust.Metadata), Closed),
		trust.Access{trust.Control: trust.Everything, trust.Join: trust.Everything}, join)
	raw, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	c, err := Stranger(t.Context(), raw, "", func(tls.ConnectionState) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if text, err := io.ReadAll(c); err != nil || string(text) != "who are you?" {
		t.Errorf("%q, %v", text, err)
	}
	if peer := <-joined; peer != (trust.Identity{}) || len(peers) != 0 {
		t.Errorf("it is taken for %v, and %d were accepted", peer, len(peers))
	}
}

func TestRefusalsAreLoggedButNotAllOfThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &strings.Builder{}
		c := Refusals{Log: slog.New(slog.NewTextHandler(log, nil))}
		for range 1000 {
			c.Say("refused", &net.UnixAddr{Name: "x"}, trust.ErrForeign)
		}
		c.Say("refused", &net.UnixAddr{Name: "probe"}, io.EOF)
		time.Sleep(refusalPause)
		c.Say("refused", &net.UnixAddr{Name: "y"}, trust.ErrRevoked)
		if text := log.String(); strings.Count(text, "\n") != 2 || !strings.Contains(text, "unsaid=999") {
			t.Error(text)
		}
	})
}

// FuzzRecords: whoever reads by records gets all of the stream, and never takes from below more
// than is left of a header or a record.
func FuzzRecords(f *testing.F) {
	f.Add([]byte("\x16\x03\x01\x00\x02ab\x17\x03\x03\x00\x00\x17\x03\x03\x00\x01c"), uint8(3))
	f.Fuzz(func(t *testing.T, stream []byte, size uint8) {
		below := &strict{rest: stream}
		r := &records{Conn: below}
		var got []byte
		for p := make([]byte, int(size)+1); len(got) < len(stream); {
			n, err := r.Read(p)
			if err != nil {
				t.Fatal(err)
			}
			if got = append(got, p[:n]...); crosses(stream, len(got)-n, len(got)) {
				t.Fatalf("bytes %d to %d were read at once", len(got)-n, len(got))
			}
		}
		if string(got) != string(stream) {
			t.Errorf("%x was read of %x", got, stream)
		}
	})
}

// crosses tells whether a header or a record begins between two places of a stream.
func crosses(stream []byte, from, to int) bool {
	for at := 0; at < to; {
		if from < at {
			return true
		}
		body := at + headerSize
		if from < body && body < to {
			return true
		}
		if body > len(stream) {
			return false
		}
		at = body + int(stream[body-2])<<8 + int(stream[body-1])
	}
	return false
}

// strict gives as much as is asked for.
type strict struct {
	net.Conn
	rest []byte
}

func (s *strict) Read(p []byte) (int, error) {
	n := copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

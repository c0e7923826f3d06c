package join

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// Limits of the exchanges.
const (
	// exchangeTimeout is how long one may take. Of that the machine hashes for less than a second.
	exchangeTimeout = 30 * time.Second
	// maxExchanges is how many a server has at a time.
	maxExchanges = 64
)

// channelOf returns what is unique to a connection (RFC 9266).
func channelOf(s tls.ConnectionState) ([]byte, error) {
	return s.ExportKeyingMaterial("EXPORTER-Channel-Binding", nil, 32)
}

// WithPassword joins a cluster over a connection that was just made to one of its metadata servers.
func WithPassword(ctx context.Context, raw net.Conn, m Machine, password string) (*trust.Credentials, error) {
	c, err := transport.Stranger(ctx, raw, "", func(tls.ConnectionState) error { return nil })
	if err != nil {
		return nil, err
	}
	channel, err := channelOf(c.ConnectionState())
	if err != nil {
		c.Close()
		return nil, err
	}
	return run(ctx, c, func(r *trust.Request) *Client { return ByPassword(m, r, password, channel) })
}

// WithToken is WithPassword with a token.
func WithToken(ctx context.Context, raw net.Conn, m Machine, t Token) (*trust.Credentials, error) {
	c, err := transport.Stranger(ctx, raw, trust.NameOf(t.Authority), func(s tls.ConnectionState) error { return t.check(s) })
	if err != nil {
		return nil, err
	}
	return run(ctx, c, func(r *trust.Request) *Client { return ByToken(m, r, t) })
}

// check tells whether a server is one of the token's cluster.
func (t Token) check(s tls.ConnectionState) error {
	judge, err := trust.Introduced(s.PeerCertificates, t.Authority)
	if err != nil {
		return ErrServer
	}
	_, err = judge.Verify(s.PeerCertificates, trust.Metadata)
	return err
}

// Renew returns new credentials for the node that the endpoint is of, whose own may have expired.
func Renew(ctx context.Context, e *transport.Endpoint, raw net.Conn, r *trust.Request) (*trust.Credentials, error) {
	c, err := e.Client(ctx, raw, trust.Join, trust.Metadata)
	if err != nil {
		return nil, err
	}
	return exchange(ctx, c, ByCertificate(r))
}

func run(ctx context.Context, c net.Conn, begin func(*trust.Request) *Client) (*trust.Credentials, error) {
	request, err := trust.NewRequest()
	if err != nil {
		c.Close()
		return nil, err
	}
	return exchange(ctx, c, begin(request))
}

// exchange lets a client talk on a connection, and closes that.
func exchange(ctx context.Context, c net.Conn, client *Client) (*trust.Credentials, error) {
	defer c.Close()
	stop := context.AfterFunc(ctx, func() { c.Close() })
	defer stop()
	next, err := client.Next(nil)
	for err == nil && next != nil {
		if err = send(c, next); err != nil {
			break
		}
		var m Message
		if m, err = receive(c); err == nil {
			next, err = client.Next(m)
		}
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return client.Credentials(), err
}

// Service lets machines join. Its Serve is what transport.Endpoint.Listen wants. It must not be
// copied.
type Service struct {
	Cluster Cluster
	Node    *trust.Node // this server, which knows whose certificates to renew
	Log     *slog.Logger
	Refused func(who net.Addr, why error) // hears of machines that get no certificate; may be nil

	limits    Limits
	exchanges atomic.Int32
}

// Serve talks with one machine.
func (s *Service) Serve(ctx context.Context, c *transport.Conn) {
	defer s.exchanges.Add(-1)
	if s.exchanges.Add(1) > maxExchanges {
		_ = send(c, refuse(ErrNotNow, false))
		return
	}
	ctx, end := context.WithTimeout(ctx, exchangeTimeout)
	defer end()
	stop := context.AfterFunc(ctx, func() { c.Close() })
	defer stop()
	if err := s.converse(ctx, c); err != nil {
		s.Log.Warn("host failed to join", "from", c.RemoteAddr(), "reason", err)
		if s.Refused != nil {
			s.Refused(c.RemoteAddr(), err)
		}
	}
}

// converse returns why the machine got no certificate; nil also if it went away before it had asked
// for one.
func (s *Service) converse(ctx context.Context, c *transport.Conn) error {
	channel, err := channelOf(c.State())
	if err != nil {
		return err
	}
	from, _ := netip.ParseAddrPort(c.RemoteAddr().String()) // within a process there is none
	session := &Session{Cluster: s.Cluster, Limits: &s.limits, From: from.Addr(), Channel: channel,
		Node: func() (trust.Identity, error) { return s.Node.VerifyExpired(c.State().PeerCertificates) }}
	for {
		m, err := receive(c)
		if err != nil {
			return session.broken(err)
		}
		reply := session.Answer(ctx, m)
		if err := send(c, reply); err != nil {
			return err
		}
		switch r := reply.(type) {
		case *Refused:
			return r
		case *Issued:
			return nil
		}
	}
}

// broken makes sense of a machine that has gone. One that got an answer to its guess and says
// nothing more had guessed wrong.
func (s *Session) broken(err error) error {
	switch {
	case s.verifier != nil:
		return ErrPassword
	case err == io.EOF:
		return nil
	}
	return err
}

// Package transport makes connections between nodes that know who the other one is. Listeners take
// plain and TLS connections on the same port, so that a cluster can be closed while it runs.
//
// # DESIGN
//
// An Endpoint is what all listeners and dialers of a process share. What holds:
//
//   - Accept returns only connections that may be served: in a closed cluster, of peers that
//     trust.Node believes and that have a role that the protocol needs. Who joins has no
//     certificate; such connections never come out of Accept.
//   - Nothing falls back to a plain connection: a handshake that fails is an error.
//   - Every open connection is one that may be (Endpoint.allowed), also once a node is revoked, the
//     cluster is closed, or its data are to be encrypted. A connection is first entered among the
//     open ones and then checked; who changes something first does that and then checks all that
//     are open (Endpoint.Recheck). So one of the two finds it.
//   - At most maxHalfOpen connections of a listener are in their handshake. If there are more, a
//     client that has kept the server waiting for halfOpenGrace makes room. So whoever opens many
//     and stays silent does not keep others out, and who waits for the server is not sent away.
//
// Goroutines: of each listener, one that accepts, one for each handshake, and one for each machine
// that joins; Listener.Close ends them. Locks: those of connections, lobby and refusals. None is
// held while another is taken, or while anything blocks.
//
// # Format
//
// The first byte that a client sends tells what a connection is. TLS begins with 0x16; the plain
// protocols begin with a letter (gRPC, cs/wire) or a number below 8 (Raft).
//
// TLS 1.3 with both certificates and the protocol's name (package trust). The server's name that
// the client sends (SNI) is that of an authority which it knows: the first 16 bytes of its
// fingerprint, in hexadecimal. After the handshake, the server sends one byte, and the client
// nothing before it has that:
//
//	0 welcome
//	1 no certificate    2 not of this cluster    3 expired      4 not valid yet
//	5 revoked           6 lacks the role         7 too many connections
//	255 anything else
//
// With any other than 0, the server closes the connection. In the protocol trust.DataCRC, both
// sides go on without TLS after a 0: the next byte of the stream is the first plain one. Neither
// has read further, as none reads beyond the TLS record that it needs (records). What comes then
// is not protected against somebody on the wire who changes it; such networks need trust.Data.
package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"pstorage/meta/trust"
)

// Mode is whom a cluster talks to.
type Mode int

// A cluster goes from Open to Closed by way of Both, while it runs.
const (
	Open   Mode = iota // anybody; connections are plain
	Both               // anybody; nodes that have credentials use them
	Closed             // nodes that prove who they are
)

// Errors that a caller may treat differently.
var (
	// ErrRefused: the other side does not believe this machine. The error says why as well, with
	// one of package trust's.
	ErrRefused = errors.New("refused")
	// ErrPlain: the cluster is closed, and somebody has not proved who it is.
	ErrPlain = errors.New("the cluster requires authentication, but the connection is unauthenticated")
	// ErrCRC: the cluster's data are encrypted by now.
	ErrCRC = errors.New("the cluster requires data encryption")
)

// Endpoint is what all connections of a process have in common. It must not be copied.
type Endpoint struct {
	Node *trust.Node
	Mode func() Mode // as it is now; nil: Closed
	CRC  func() bool // whether data may be plain after the handshake (trust.DataCRC), as it is now; nil: no
	Log  *slog.Logger
	// Refused hears of connections that its listeners refuse, one a second at most; may be nil.
	Refused func(who net.Addr, why error)

	open connections
}

func (e *Endpoint) mode() Mode {
	if e.Mode == nil {
		return Closed
	}
	return e.Mode()
}

// crc tells whether data may be plain after the handshake.
func (e *Endpoint) crc() bool { return e.CRC != nil && e.CRC() }

// staysInHost reports whether a connection needs no encryption, because it has no wire.
func staysInHost(raw net.Conn) bool {
	_, isUnix := raw.LocalAddr().(*net.UnixAddr)
	return isUnix
}

// DataProtocol is what to ask a chunk server for.
func (e *Endpoint) DataProtocol() string {
	if e.crc() {
		return trust.DataCRC
	}
	return trust.Data
}

// allowed tells whether a connection may be, as things are now.
func (e *Endpoint) allowed(c *Conn) error {
	switch {
	case c.tls != nil && c.Protocol == trust.DataCRC && !e.crc() && !staysInHost(c.raw):
		return ErrCRC
	case c.tls != nil:
		return e.Node.Standing(c.Peer)
	case e.mode() == Closed:
		return ErrPlain
	}
	return nil
}

// enter puts a connection among the open ones, if it may be one. Only once it can be found there,
// it is checked.
func (e *Endpoint) enter(c *Conn) error {
	e.open.add(c)
	err := e.allowed(c)
	if err != nil {
		e.open.remove(c)
	}
	return err
}

// Recheck ends all connections that may not be any more, and returns how many there were. It is
// called after a node was revoked, or the mode or the protection of data changed.
func (e *Endpoint) Recheck() (ended int) {
	for _, c := range e.open.all() {
		if err := e.allowed(c); err != nil {
			c.abort()
			ended++
		}
	}
	return ended
}

// EndPlain ends all plain connections, and returns how many there were. Who has got credentials
// since comes back with them.
func (e *Endpoint) EndPlain() (ended int) {
	for _, c := range e.open.all() {
		if c.tls == nil {
			c.abort()
			ended++
		}
	}
	return ended
}

// Dial connects to a node that has one of the roles, and speaks the protocol with it. It uses
// SmallSegments, so it is not for volume data.
func (e *Endpoint) Dial(ctx context.Context, network, address, protocol string, roles trust.Roles) (*Conn, error) {
	d := net.Dialer{Control: SmallSegments}
	raw, err := d.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return e.Client(ctx, raw, protocol, roles)
}

// Client is Dial over a connection that was just made; it closes that if it fails.
func (e *Endpoint) Client(ctx context.Context, raw net.Conn, protocol string, roles trust.Roles) (*Conn, error) {
	plain, err := e.speaksPlain(protocol)
	if err != nil {
		raw.Close()
		return nil, err
	}
	ctx, end := context.WithTimeout(ctx, handshakeTimeout)
	defer end()
	var c *Conn
	err = within(ctx, raw, func() (err error) {
		if plain {
			c, err = e.plain(raw)
		} else {
			c, err = e.greet(raw, protocol, roles)
		}
		return err
	})
	if err != nil {
		raw.Close()
		if c != nil {
			c.Close()
		}
		return nil, fmt.Errorf("%v: %w", raw.RemoteAddr(), err)
	}
	return c, nil
}

// Plain is Client for a server that does not understand TLS yet. It fails in a closed cluster.
func (e *Endpoint) Plain(raw net.Conn) (*Conn, error) {
	c, err := e.plain(raw)
	if err != nil {
		raw.Close()
		return nil, fmt.Errorf("%v: %w", raw.RemoteAddr(), err)
	}
	return c, nil
}

// speaksPlain tells whether this machine connects without proving anything. While a cluster is
// being closed, that depends on whether it has what it takes.
func (e *Endpoint) speaksPlain(protocol string) (bool, error) {
	mode := e.mode()
	if mode == Open && protocol != trust.Join {
		return true, nil
	}
	_, err := e.Node.Credentials()
	if mode == Both && protocol != trust.Join && errors.Is(err, trust.ErrNoCredentials) {
		return true, nil
	}
	return false, err
}

// plain enters a connection whose peer has proved nothing. One that must not be served is returned,
// too, to be told so.
func (e *Endpoint) plain(raw net.Conn) (*Conn, error) {
	c := &Conn{Conn: raw, raw: raw, open: &e.open}
	return c, e.enter(c)
}

// Stranger connects a machine that has no credentials yet, to join. It may know an authority by its
// name (trust.NameOf). Of the server it knows what believe finds out.
func Stranger(ctx context.Context, raw net.Conn, authority string, believe func(tls.ConnectionState) error) (*tls.Conn, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{trust.Join}, ServerName: authority,
		InsecureSkipVerify: true, VerifyConnection: believe}
	ctx, end := context.WithTimeout(ctx, handshakeTimeout)
	defer end()
	var secure *tls.Conn
	err := within(ctx, raw, func() (err error) {
		var below *records
		if secure, below, err = greet(raw, config); err == nil {
			below.loose = true
		}
		return err
	})
	if err != nil {
		raw.Close()
		return nil, fmt.Errorf("%v: %w", raw.RemoteAddr(), err)
	}
	return secure, nil
}

// within closes the connection if the context ends before f does.
func within(ctx context.Context, raw net.Conn, f func() error) error {
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	err := f()
	if !stop() {
		return context.Cause(ctx)
	}
	return err
}

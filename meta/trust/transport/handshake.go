package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"

	"pstorage/meta/trust"
)

// What the server says after the handshake. Part of the format.
const (
	welcome     = 0
	otherReason = 255
)

// reasons are the errors that have a byte of their own, which is where they stand here. Part of the
// format.
var reasons = []error{nil, trust.ErrAnonymous, trust.ErrForeign, trust.ErrExpired, trust.ErrClock, trust.ErrRevoked, trust.ErrRole, ErrFull}

func verdictOf(err error) byte {
	if err == nil {
		return welcome
	}
	for i, reason := range reasons {
		if reason != nil && errors.Is(err, reason) {
			return byte(i)
		}
	}
	return otherReason
}

// greet is the client's side of a handshake.
func (e *Endpoint) greet(raw net.Conn, protocol string, roles trust.Roles) (*Conn, error) {
	secure, below, err := greet(raw, e.Node.ClientTLS(protocol, roles))
	var refused refusal
	switch {
	case errors.As(err, &refused):
		return nil, e.explain(refused)
	case err != nil:
		return nil, e.explainAlert(err)
	}
	c, err := e.known(secure, below)
	if err != nil {
		return nil, err
	}
	c.finish()
	return c, nil
}

// greet returns when the server has said that it is content.
func greet(raw net.Conn, config *tls.Config) (*tls.Conn, *records, error) {
	below := &records{Conn: raw}
	secure := tls.Client(below, config)
	if err := secure.Handshake(); err != nil {
		return nil, nil, err
	}
	var verdict [1]byte
	if _, err := io.ReadFull(secure, verdict[:]); err != nil {
		return nil, nil, fmt.Errorf("no response after the handshake: %w", err)
	}
	if verdict[0] != welcome {
		return nil, nil, refusal(verdict[0])
	}
	return secure, below, nil
}

// refusal is a verdict other than welcome, as an error.
type refusal byte

func (r refusal) Error() string { return fmt.Sprintf("%v: %v", ErrRefused, r.reason()) }

// Unwrap lets errors.Is find ErrRefused and the reason.
func (r refusal) Unwrap() []error { return []error{ErrRefused, r.reason()} }

func (r refusal) reason() error {
	if int(r) >= len(reasons) {
		return errElse
	}
	return reasons[r]
}

// errElse is what a client makes of a reason that has no byte of its own, or that is of a later
// release.
var errElse = errors.New("see the peer's log for the reason")

// explain adds what helps.
func (e *Endpoint) explain(r refusal) error {
	own, err := e.Node.Credentials()
	if err != nil {
		return errors.Join(r, err)
	}
	if errors.Is(r, ErrFull) {
		return r
	}
	if errors.Is(r, trust.ErrExpired) || errors.Is(r, trust.ErrClock) {
		return e.explainDates(r)
	}
	if errors.Is(r, trust.ErrRole) {
		return fmt.Errorf("this host was %w (it has the roles %v)", r, own.Identity.Roles)
	}
	return fmt.Errorf("this host was %w; to join the cluster again, run pstorage -c %s auth-node", r, own.Identity.ClusterName)
}

// explainAlert explains the TLS alert of a server whose CA has expired. It has no certificate, so
// it cannot finish the handshake and send a reason.
func (e *Endpoint) explainAlert(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "remote error" {
		return err
	}
	if expired := e.Node.CheckAuthority(); expired != nil {
		return fmt.Errorf(`this host was %w: %w; correct the date (timedatectl), or see "Expired certificate authority" `+
			"in the troubleshooting guide", ErrRefused, expired)
	}
	return err
}

// explainDates explains a refusal of the certificate's dates. If the local clock disagrees, the
// server's may be the wrong one: the error is then not ErrRefused, so other servers are tried.
func (e *Endpoint) explainDates(r refusal) error {
	if e.Node.HasValidCertificate() {
		return fmt.Errorf("the server's clock differs from this host's (%w); check the date on both (timedatectl)", r.reason())
	}
	return fmt.Errorf("this host was %w; its certificate is renewed automatically once the cluster has a quorum and the "+
		"clocks agree (timedatectl)", r)
}

// answer is the server's side of a handshake. take may refuse a connection that would be good;
// waits is told whether the server waits for the client.
func (e *Endpoint) answer(raw net.Conn, access trust.Access, take func(*Conn) error, waits func(bool)) (*Conn, error) {
	if !e.crc() && !staysInHost(raw) {
		access = access.Without(trust.DataCRC)
	}
	config := e.Node.ServerTLS(access)
	// TLS itself would only say "bad certificate". So the handshake ends well, and the peer is told
	// more before the connection is closed.
	var refused error
	verify := config.VerifyConnection
	config.VerifyConnection = func(s tls.ConnectionState) error { refused = verify(s); return nil }
	below := &records{Conn: raw, waits: waits}
	secure := tls.Server(below, config)
	if err := secure.Handshake(); err != nil {
		return nil, err
	}
	var c *Conn
	if refused == nil {
		c, refused = e.known(secure, below)
	}
	if refused == nil && c.Protocol != trust.Join {
		if refused = take(c); refused != nil {
			e.open.remove(c)
		}
	}
	_, err := secure.Write([]byte{verdictOf(refused)})
	switch {
	case refused != nil:
		secure.Close()
		return nil, refused
	case err != nil:
		c.Close()
		return nil, err
	}
	c.finish()
	return c, nil
}

// known enters a connection with a node whose certificate is good. Who joins is nobody yet, and is
// not entered.
func (e *Endpoint) known(secure *tls.Conn, below *records) (c *Conn, err error) {
	state := secure.ConnectionState()
	c = &Conn{Conn: secure, Protocol: state.NegotiatedProtocol, raw: below.Conn, records: below, tls: secure, open: &e.open}
	if c.Protocol == trust.Join {
		return c, nil
	}
	if c.Peer, err = trust.IdentityOf(state.PeerCertificates[0]); err != nil {
		return nil, err
	}
	return c, e.enter(c)
}

// finish ends the handshake: both sides are content. TLS may read as far as it likes now, or has
// done its work.
func (c *Conn) finish() {
	c.records.loose = true
	if c.Protocol == trust.DataCRC {
		c.Conn = c.raw
	}
}

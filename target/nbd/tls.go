package nbd

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"
)

// TLSMode says whether clients may, or must, encrypt.
type TLSMode int

const (
	// TLSOff: the server has no TLS; the standard's NOTLS.
	TLSOff TLSMode = iota
	// TLSAllow: clients that ask for TLS get it; SELECTIVETLS. Exports that are reserved for
	// certificates need it.
	TLSAllow
	// TLSRequire: a client learns nothing before it has encrypted; FORCEDTLS.
	TLSRequire
)

// TLS says how connections are encrypted.
type TLS struct {
	Mode   TLSMode
	Config *tls.Config // of the server; nil only with TLSOff
}

// Authenticates reports whether every client has to show a certificate.
func (t TLS) Authenticates() bool {
	return t.Mode == TLSRequire && t.Config.ClientAuth == tls.RequireAndVerifyClientCert
}

// loggingExpiry returns a copy that logs each handshake with an expired server certificate. A
// client that rejects it may just disconnect, and one that does not verify it must keep working.
func (t TLS) loggingExpiry(log *slog.Logger) TLS {
	if t.Config == nil || t.Config.GetConfigForClient == nil {
		return t
	}
	load := t.Config.GetConfigForClient
	t.Config = t.Config.Clone()
	t.Config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c, err := load(hello)
		if c != nil && len(c.Certificates) > 0 {
			if leaf := c.Certificates[0].Leaf; leaf != nil && time.Now().After(leaf.NotAfter) {
				log.Error("nbd: the server's certificate has expired; renew "+certificateFile, "expired", leaf.NotAfter)
			}
		}
		return c, err
	}
	return t
}

// security is the state of TLS during a negotiation.
type security struct {
	mode    TLSMode
	fixed   bool // the client supports fixed newstyle, which TLS requires
	begun   bool
	upgrade func(context.Context) (io.ReadWriter, error)
}

// missing reports whether the connection has to be encrypted before the option.
func (s *security) missing(option uint32) bool {
	return s.mode == TLSRequire && !s.begun && option != optStartTLS && option != optAbort
}

// startTLS encrypts the connection and forgets everything that was negotiated before. Bytes that
// the client has sent unencrypted after the option are taken for the beginning of the TLS
// handshake, which then fails.
func (n *negotiation) startTLS(data []byte) error {
	switch {
	case n.begun:
		n.refuse(repErrInvalid, "the connection is already encrypted")
		return nil
	case n.mode == TLSOff || !n.fixed:
		n.refuse(repErrUnsup, "unknown option")
		return nil
	case len(data) > 0:
		n.refuse(repErrInvalid, "option takes no data")
		return nil
	}
	n.reply(repAck, nil)
	if err := n.send(); err != nil {
		return err
	}
	stream, err := n.upgrade(n.ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", errTLS, err)
	}
	n.stream, n.begun = stream, true
	n.negotiated = negotiated{}
	return nil
}

// handshake performs the TLS handshake on nc.
func handshake(ctx context.Context, nc net.Conn, config *tls.Config) (*tlsLink, error) {
	f, err := newTLSBuffer(nc)
	if err != nil {
		return nil, err
	}
	c := tls.Server(f, config)
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return &tlsLink{conn: c, tlsBuffer: f}, nil
}

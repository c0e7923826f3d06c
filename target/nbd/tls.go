package nbd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"time"

	"pstorage/internal/smallfile"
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

// expiryWarning is how long before its end a certificate is reported, at most.
const expiryWarning = 14 * 24 * time.Hour

// Problem describes certificate files that keep clients from connecting, or soon will. It reads the
// files, and returns "" if they are in order.
func (t TLS) Problem(now time.Time) string {
	if t.Config == nil || t.Config.GetConfigForClient == nil {
		return ""
	}
	c, err := t.Config.GetConfigForClient(nil)
	if err != nil {
		return "unusable NBD certificates: " + err.Error()
	}
	leaf, err := x509.ParseCertificate(c.Certificates[0].Certificate[0])
	switch {
	case err != nil:
		return "an unusable NBD certificate: " + err.Error()
	case now.After(leaf.NotAfter):
		return "an expired NBD certificate, so clients that verify it cannot connect"
	case leaf.NotAfter.Sub(now) < min(expiryWarning, leaf.NotAfter.Sub(leaf.NotBefore)/4):
		return "an NBD certificate that expires on " + leaf.NotAfter.UTC().Format(time.DateOnly)
	}
	return ""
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

// Names of the certificate files, as libnbd, nbdkit and QEMU use them.
const (
	caFile          = "ca-cert.pem"
	revocationFile  = "ca-crl.pem"
	certificateFile = "server-cert.pem"
	keyFile         = "server-key.pem"
)

// errCertificates means that the server's certificates cannot be used.
var errCertificates = errors.New("cannot load the NBD server's certificates")

// Certificates returns the TLS configuration of a server from the files ca-cert.pem,
// server-cert.pem and server-key.pem in a folder. Unless anonymous is set, every client has to show
// a certificate that is signed by one in ca-cert.pem, and not revoked in ca-crl.pem. The files are
// read again for each connection, so certificates can be renewed while the server runs.
func Certificates(dir string, anonymous bool) (*tls.Config, error) {
	c, err := readCertificates(dir, anonymous)
	if err != nil {
		return nil, err
	}
	c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return readCertificates(dir, anonymous) }
	return c, nil
}

func readKeyPair(dir string) (tls.Certificate, error) {
	certificate, err := smallfile.ReadText(filepath.Join(dir, certificateFile), smallfile.DefaultLimit)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := smallfile.ReadText(filepath.Join(dir, keyFile), smallfile.DefaultLimit)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair([]byte(certificate), []byte(key))
}

func readCertificates(dir string, anonymous bool) (*tls.Config, error) {
	pair, err := readKeyPair(dir)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errCertificates, err)
	}
	c := &tls.Config{
		MinVersion:             tls.VersionTLS12, // the standard asks for it
		Certificates:           []tls.Certificate{pair},
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true, // connections last long, and carry much data
	}
	if anonymous {
		return c, nil
	}
	name := filepath.Join(dir, caFile)
	pem, err := smallfile.ReadText(name, smallfile.DefaultLimit)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errCertificates, err)
	}
	c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
	if !c.ClientCAs.AppendCertsFromPEM([]byte(pem)) {
		return nil, fmt.Errorf("%w: %s contains no certificate", errCertificates, name)
	}
	revoked, err := readRevocationLists(filepath.Join(dir, revocationFile))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errCertificates, err)
	}
	if len(revoked) > 0 {
		c.VerifyConnection = revoked.verify
	}
	return c, nil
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

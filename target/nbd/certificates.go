package nbd

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"pstorage/internal/expiry"
	"pstorage/internal/smallfile"
)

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
// server-cert.pem and server-key.pem in a directory. Unless anonymous is set, a client must show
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

// readAuthorities skips whatever is not a certificate, as x509.CertPool does.
func readAuthorities(name string) (all []*x509.Certificate, _ error) {
	text, err := smallfile.ReadText(name, smallfile.DefaultLimit)
	if err != nil {
		return nil, err
	}
	for b, rest := pem.Decode([]byte(text)); b != nil; b, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(b.Bytes); err == nil && b.Type == "CERTIFICATE" && len(b.Headers) == 0 {
			all = append(all, c)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s contains no certificate", name)
	}
	return all, nil
}

// certificateFiles is the content of a certificate directory.
type certificateFiles struct {
	pair        tls.Certificate
	authorities []*x509.Certificate // none: clients are anonymous
	revoked     revocationLists
}

func readCertificateFiles(dir string, anonymous bool) (f certificateFiles, err error) {
	if f.pair, err = readKeyPair(dir); err != nil || anonymous {
		return f, err
	}
	if f.authorities, err = readAuthorities(filepath.Join(dir, caFile)); err != nil {
		return f, err
	}
	f.revoked, err = readRevocationLists(filepath.Join(dir, revocationFile), f.authorities)
	return f, err
}

func readCertificates(dir string, anonymous bool) (*tls.Config, error) {
	f, err := readCertificateFiles(dir, anonymous)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errCertificates, err)
	}
	c := &tls.Config{
		MinVersion:             tls.VersionTLS12, // the standard asks for it
		Certificates:           []tls.Certificate{f.pair},
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true, // connections last long, and carry much data
	}
	if anonymous {
		return c, nil
	}
	c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
	for _, authority := range f.authorities {
		c.ClientCAs.AddCert(authority)
	}
	if len(f.revoked) > 0 {
		c.VerifyConnection = f.revoked.verify
	}
	return c, nil
}

// expiryWarning is how long before its end a certificate is reported, at most.
const expiryWarning = 14 * 24 * time.Hour

// CertificateProblem describes files of [Certificates] that keep clients from connecting, or soon
// will. refuses is true if they do already. what is empty if the files are in order.
//
// One expired CA among several refuses too, because only the clients know which CA they depend on.
func CertificateProblem(dir string, anonymous bool, now time.Time) (what string, refuses bool) {
	f, err := readCertificateFiles(dir, anonymous)
	if err != nil {
		return "unusable NBD certificates, so TLS clients cannot connect: " + err.Error(), true
	}
	var first *x509.Certificate // the first to expire, among those that are due
	var file string
	consider := func(c *x509.Certificate, name string) {
		if expiry.Due(c.NotBefore, c.NotAfter, now, expiryWarning) && (first == nil || c.NotAfter.Before(first.NotAfter)) {
			first, file = c, name
		}
	}
	for _, der := range f.pair.Certificate {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return "an unusable NBD certificate in " + certificateFile + ": " + err.Error(), true
		}
		if now.Before(c.NotBefore) {
			return "an NBD certificate in " + certificateFile + " that is not valid before " + c.NotBefore.UTC().Format(time.DateTime) + " UTC", true
		}
		consider(c, certificateFile)
	}
	if len(f.authorities) > 0 && !slices.ContainsFunc(f.authorities, func(c *x509.Certificate) bool { return !now.Before(c.NotBefore) }) {
		return "no NBD certificate in " + caFile + " that is valid yet, so TLS clients cannot connect", true
	}
	for _, c := range f.authorities {
		consider(c, caFile)
	}
	switch {
	case first == nil:
		return "", false
	case now.After(first.NotAfter):
		return "an expired NBD certificate in " + file + ", so clients that depend on it cannot connect", true
	}
	return "an NBD certificate in " + file + " that expires on " + first.NotAfter.UTC().Format(time.DateOnly), false
}

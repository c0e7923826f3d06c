package console

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/internal/smallfile"
)

// reloadInterval is how often the administrator's certificate is read again.
const reloadInterval = time.Second

// CertificateFiles names an administrator's own certificate chain and its key, both in PEM. They
// may be the same file.
type CertificateFiles struct{ Certificate, Key string }

// ownCertificate is the last usable content of CertificateFiles. A renewal writes two files, and
// not always atomically, so a pair that cannot be used changes nothing.
type ownCertificate struct {
	files   CertificateFiles
	log     *slog.Logger
	current atomic.Pointer[tls.Certificate] // nil: none was usable yet
	problem string                          // of the last reload, so that it is logged once
}

// reload must not be called concurrently.
func (o *ownCertificate) reload() {
	next, err := o.files.read()
	old := o.current.Load()
	if err == nil && old != nil && checkDates(old.Leaf) == nil {
		err = checkDates(next.Leaf)
	}
	if err != nil {
		if err.Error() != o.problem {
			o.log.Warn("cannot load the console's certificate; serving the previous one, or else the cluster's, until the files are corrected",
				"certificate", o.files.Certificate, "key", o.files.Key, "error", err)
		}
		o.problem = err.Error()
		return
	}
	if o.problem = ""; old == nil || !slices.EqualFunc(old.Certificate, next.Certificate, bytes.Equal) {
		o.current.Store(next)
		o.log.Info("loaded the console's certificate", "certificate", o.files.Certificate, "expires", next.Leaf.NotAfter)
	}
}

func (f CertificateFiles) read() (*tls.Certificate, error) {
	chain, err := smallfile.ReadText(f.Certificate, smallfile.DefaultLimit)
	if err != nil {
		return nil, err
	}
	key, err := smallfile.ReadText(f.Key, smallfile.DefaultLimit)
	if err != nil {
		return nil, err
	}
	if endsWithinBlock([]byte(chain)) { // crypto/tls would serve the chain without its last certificate
		return nil, errors.New("the certificate file is incomplete")
	}
	pair, err := tls.X509KeyPair([]byte(chain), []byte(key))
	if err == nil && pair.Leaf == nil { // GODEBUG can prevent it
		pair.Leaf, err = x509.ParseCertificate(pair.Certificate[0])
	}
	return &pair, err
}

func endsWithinBlock(text []byte) bool {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		text = rest
	}
	return bytes.Contains(text, []byte("-----"))
}

func checkDates(c *x509.Certificate) error {
	if now := time.Now(); now.Before(c.NotBefore) || now.After(c.NotAfter) {
		return fmt.Errorf("it is valid only from %s to %s", c.NotBefore.Format(time.RFC3339), c.NotAfter.Format(time.RFC3339))
	}
	return nil
}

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

	"pstorage/internal/expiry"
	"pstorage/internal/smallfile"
)

const (
	// reloadInterval is how often the administrator's certificate is read again.
	reloadInterval = time.Second
	// expiryNotice is how long before that certificate expires this is a problem.
	expiryNotice = 14 * 24 * time.Hour
)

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
	renewed bool                            // a later certificate has replaced an earlier one
	warning atomic.Pointer[string]          // see Console.CertificateProblem; nil: there is none
}

// reload must not be called concurrently.
func (o *ownCertificate) reload() {
	defer o.assess()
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
		o.renewed = old != nil && next.Leaf.NotAfter.After(old.Leaf.NotAfter) && next.Leaf.NotBefore.After(old.Leaf.NotBefore)
		o.log.Info("loaded the console's certificate", "certificate", o.files.Certificate, "expires", next.Leaf.NotAfter)
	}
}

// assess updates the warning. A short-lived certificate whose renewal was seen to work is a problem
// only in the last quarter of its life.
func (o *ownCertificate) assess() {
	warn := func(format string, args ...any) {
		o.warning.Store(new("a console certificate in " + o.files.Certificate + " that " + fmt.Sprintf(format, args...)))
	}
	if o.problem != "" {
		warn("cannot be loaded: %s", o.problem)
		return
	}
	pair, now := o.current.Load(), time.Now()
	leaf := pair.Leaf
	switch {
	case now.Before(leaf.NotBefore):
		warn("is not valid before %s", leaf.NotBefore.UTC().Format("2006-01-02 15:04 MST"))
		return
	case expiry.Due(leaf.NotBefore, leaf.NotAfter, now, expiryNotice), !o.renewed && leaf.NotAfter.Sub(now) < expiryNotice:
		warn("%s", expiry.Describe(leaf.NotAfter, now))
		return
	}
	for _, der := range pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil && expiry.Due(c.NotBefore, c.NotAfter, now, expiryNotice) {
			warn("has an intermediate certificate that %s", expiry.Describe(c.NotAfter, now))
			return
		}
	}
	o.warning.Store(nil)
}

// CertificateProblem says what is wrong with the administrator's certificate, in words that follow
// "the host has". It is empty if nothing is.
func (c *Console) CertificateProblem() string {
	if warning := c.own.warning.Load(); warning != nil {
		return *warning
	}
	return ""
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

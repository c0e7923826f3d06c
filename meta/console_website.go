package meta

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"pstorage/internal/smallfile"
	"pstorage/meta/fsm"
	"pstorage/meta/trust"
)

// consoleFile has the certificate and the key that the web console shows to browsers, as PEM. It is
// kept so that an exception which a browser has made for it outlasts a restart.
const consoleFile = "console.pem"

// website is the certificate that the cluster issues to a console.
//
// Web clients do not follow a rotation as nodes do, and TLS does not tell which authority they
// trust. So during a transition the older authority still signs the certificate, and the newer one
// cross-signs the older. Both kinds of clients then find a chain.
type website struct {
	mu       sync.Mutex
	leaf     *tls.Certificate
	cross    []byte // DER
	crossing []byte // the authority that has signed cross
	crossed  []byte // the authority that cross vouches for
}

// websiteAuthorities returns the authority that signs, and the one that vouches for it, if any.
func (j *judgement) websiteAuthorities(now time.Time) (signer sealedAuthority, successor *sealedAuthority) {
	present := j.authorities()[0]
	switch {
	case j.Former != nil && now.Before(trust.TransitionEnd(j.Former.Certificate, present.Certificate)):
		return *j.Former, &present
	case j.Next != nil && now.Before(trust.TransitionEnd(present.Certificate, j.Next.Certificate)):
		return present, j.Next // other servers may be a step ahead, and hand that one out
	}
	return present, nil
}

func (w *website) certificate(p *protection, hosts []string) (*tls.Certificate, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	j := p.now.Load()
	if len(j.Certificate) == 0 {
		return nil, fsm.ErrNoAuthority
	}
	signer, successor := j.websiteAuthorities(time.Now())
	if err := w.renewLeaf(p, signer, hosts); err != nil || successor == nil {
		return w.leaf, err
	}
	if err := w.renewCross(p, signer, *successor); err != nil {
		return nil, err
	}
	chain := *w.leaf
	chain.Certificate = [][]byte{w.leaf.Leaf.Raw, w.cross}
	return &chain, nil
}

func (w *website) renewLeaf(p *protection, signer sealedAuthority, hosts []string) error {
	if w.leaf == nil {
		w.leaf = readWebsite(p.dir)
	}
	if w.leaf != nil && serves(w.leaf.Leaf, signer.Certificate, hosts) {
		return nil
	}
	authority, err := p.open(signer)
	if err != nil {
		return err
	}
	if w.leaf, err = authority.SignWebsite(hosts, time.Now()); err != nil {
		return err
	}
	if err := keepWebsite(p.dir, w.leaf); err != nil {
		p.log.Warn("cannot store the console certificate", "error", err)
	}
	return nil
}

func (w *website) renewCross(p *protection, signer, successor sealedAuthority) error {
	if bytes.Equal(w.crossed, signer.Certificate) && bytes.Equal(w.crossing, successor.Certificate) {
		return nil
	}
	authority, err := p.open(successor)
	if err != nil {
		return err
	}
	cross, err := authority.CrossSign(signer.Certificate)
	if err == nil {
		w.cross, w.crossed, w.crossing = cross, signer.Certificate, successor.Certificate
	}
	return err
}

// serves tells whether a certificate is by the authority, for all hosts, and good for another
// month.
func serves(leaf *x509.Certificate, authority []byte, hosts []string) bool {
	signer, err := x509.ParseCertificate(authority)
	return err == nil && leaf.CheckSignatureFrom(signer) == nil && time.Until(leaf.NotAfter) > trust.WebsiteTime/12 && time.Now().After(leaf.NotBefore) &&
		!slices.ContainsFunc(hosts, func(host string) bool { return leaf.VerifyHostname(host) != nil })
}

// readWebsite returns nil if the directory has no certificate that can be used: a new one will do.
func readWebsite(dir string) *tls.Certificate {
	text, err := smallfile.Read(filepath.Join(dir, consoleFile), smallfile.DefaultLimit)
	if err != nil {
		return nil
	}
	pair, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil
	}
	return &pair
}

func keepWebsite(dir string, c *tls.Certificate) error {
	key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		return err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Leaf.Raw})
	return writeWhole(dir, consoleFile, append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...))
}

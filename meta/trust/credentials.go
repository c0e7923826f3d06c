package trust

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"time"
)

// Limits of credentials; part of the format.
const (
	maxAuthorities = 3 // the old one, the new one, and one to spare
	maxFile        = 64 << 10
)

// Types of PEM blocks; part of the format.
const (
	keyBlock         = "PRIVATE KEY"
	certificateBlock = "CERTIFICATE"
)

// Credentials are what a machine proves with who it is, and checks others by.
type Credentials struct {
	Identity    Identity
	Key         *ecdsa.PrivateKey
	Certificate *x509.Certificate
	Authorities []*x509.Certificate

	roots  *x509.CertPool
	signer *x509.Certificate // the one of the authorities that has signed the certificate
}

// Request is a key that wants a certificate.
type Request struct {
	key *ecdsa.PrivateKey
	der []byte
}

// NewRequest makes a key, and a request for its certificate.
func NewRequest() (*Request, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	return &Request{key, der}, err
}

// Bytes is what is sent to who signs (DER).
func (r *Request) Bytes() []byte { return r.der }

// Fulfill returns the credentials that the certificate for the request makes, together with those
// of the cluster's authorities (all DER).
func (r *Request) Fulfill(certificate []byte, authorities [][]byte) (*Credentials, error) {
	return assemble(r.key, certificate, authorities)
}

// assemble makes credentials of their parts, and sees to it that they fit.
func assemble(key *ecdsa.PrivateKey, certificate []byte, authorities [][]byte) (*Credentials, error) {
	c := &Credentials{Key: key, roots: x509.NewCertPool()}
	var err error
	if c.Certificate, err = x509.ParseCertificate(certificate); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrCredentials, err)
	}
	if !key.PublicKey.Equal(c.Certificate.PublicKey) {
		return nil, fmt.Errorf("%w: the key does not match the certificate", ErrCredentials)
	}
	if c.Identity, err = IdentityOf(c.Certificate); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCredentials, err)
	}
	if len(authorities) == 0 || len(authorities) > maxAuthorities {
		return nil, fmt.Errorf("%w: found %d authorities, expected 1 to %d", ErrCredentials, len(authorities), maxAuthorities)
	}
	for _, der := range authorities {
		authority, cluster, err := parseAuthorityCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrCredentials, err)
		}
		if cluster != c.Identity.Cluster {
			return nil, fmt.Errorf("%w: an authority belongs to another cluster", ErrCredentials)
		}
		c.Authorities = append(c.Authorities, authority)
		c.roots.AddCert(authority)
	}
	if c.signer, err = c.signed(c.Certificate); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCredentials, err)
	}
	return c, nil
}

// signed returns the authority that has signed the certificate of a node. The time does not count:
// whoever cares looks at the certificate, which ends no later than its authority's (Sign).
func (c *Credentials) signed(certificate *x509.Certificate) (*x509.Certificate, error) {
	chains, err := certificate.Verify(x509.VerifyOptions{Roots: c.roots, CurrentTime: certificate.NotAfter,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	if err != nil {
		return nil, fmt.Errorf("%w: its certificate is not signed by a known authority (%v)", ErrForeign, err)
	}
	return chains[0][1], nil
}

// Due tells whether it is time to renew the certificate: half of its lifetime has passed, or it was
// issued while a clock was ahead.
func (c *Credentials) Due(now time.Time) bool {
	begin, end := c.Certificate.NotBefore, c.Certificate.NotAfter
	return now.Before(begin) || now.After(begin.Add(end.Sub(begin)/2))
}

// ValidAt reports whether the time is within the certificate's validity period.
func (c *Credentials) ValidAt(now time.Time) bool {
	return !now.Before(c.Certificate.NotBefore) && !now.After(c.Certificate.NotAfter)
}

// Encode returns the credentials as the file has them.
func (c *Credentials) Encode() ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(c.Key)
	if err != nil {
		return nil, err
	}
	out := &bytes.Buffer{}
	fmt.Fprintf(out, "Cluster %q, %v.\nAnyone who can read this file can act as this host, with the roles %v.\n",
		c.Identity.ClusterName, c.Identity, c.Identity.Roles)
	err = pem.Encode(out, &pem.Block{Type: keyBlock, Bytes: key})
	for _, certificate := range append([]*x509.Certificate{c.Certificate}, c.Authorities...) {
		err = errors.Join(err, pem.Encode(out, &pem.Block{Type: certificateBlock, Bytes: certificate.Raw}))
	}
	return out.Bytes(), err
}

// ParseCredentials reads what Encode returns.
func ParseCredentials(text []byte) (*Credentials, error) {
	if len(text) > maxFile {
		return nil, fmt.Errorf("%w: more than %d bytes", ErrCredentials, maxFile)
	}
	first, rest := pem.Decode(text)
	if first == nil || first.Type != keyBlock {
		return nil, fmt.Errorf("%w: the file does not start with a key", ErrCredentials)
	}
	key, err := parseKey(first.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrCredentials, err)
	}
	var certificates [][]byte
	for block, rest := pem.Decode(rest); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != certificateBlock {
			return nil, fmt.Errorf("%w: unexpected %q block among the certificates", ErrCredentials, block.Type)
		}
		certificates = append(certificates, block.Bytes)
	}
	if len(certificates) == 0 {
		return nil, fmt.Errorf("%w: no certificate", ErrCredentials)
	}
	return assemble(key, certificates[0], certificates[1:])
}

// parseKey does not say what is wrong with a key: that could show some of it.
func parseKey(der []byte) (*ecdsa.PrivateKey, error) {
	parsed, err := x509.ParsePKCS8PrivateKey(der)
	key, ok := parsed.(*ecdsa.PrivateKey)
	if err != nil || !ok || key.Curve != elliptic.P256() {
		return nil, errors.New("the key is not an ECDSA P-256 key")
	}
	return key, nil
}

package trust

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"fmt"
	"net/url"
	"time"

	"github.com/google/uuid"
)

// How long certificates are valid.
const (
	NodeTime      = 90 * 24 * time.Hour
	AuthorityTime = 10 * 365 * 24 * time.Hour
	// backdated is how long before it is made a certificate begins.
	backdated = 24 * time.Hour
)

// maxMachine is the longest name of a machine that fits in a certificate (RFC 5280).
const maxMachine = 64

// Authority signs the certificates of a cluster's nodes.
type Authority struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
	cluster     uuid.UUID
}

// NewAuthority makes an authority for the cluster.
func NewAuthority(cluster uuid.UUID, name string, now time.Time) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "pstorage authority", Organization: []string{name}, SerialNumber: rand.Text()},
		URIs:      []*url.URL{{Scheme: scheme, Host: cluster.String()}},
		NotBefore: time.Unix(0, 0), NotAfter: now.Add(AuthorityTime), // the clock may be ahead now
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true, MaxPathLen: 1, // for CrossSign
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create certificate authority: %w", err)
	}
	return assembleAuthority(der, key)
}

// ParseAuthority reads an authority of its certificate (DER) and its key (PKCS #8).
func ParseAuthority(certificate, key []byte) (*Authority, error) {
	parsed, err := parseKey(key)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrAuthority, err)
	}
	return assembleAuthority(certificate, parsed)
}

func assembleAuthority(der []byte, key *ecdsa.PrivateKey) (*Authority, error) {
	certificate, cluster, err := parseAuthorityCertificate(der)
	if err != nil {
		return nil, err
	}
	if !key.PublicKey.Equal(certificate.PublicKey) {
		return nil, fmt.Errorf("%w: the key does not match the certificate", ErrAuthority)
	}
	return &Authority{certificate, key, cluster}, nil
}

// parseAuthorityCertificate returns also the cluster that the authority is of.
func parseAuthorityCertificate(der []byte) (*x509.Certificate, uuid.UUID, error) {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, uuid.Nil, fmt.Errorf("%w: %v", ErrAuthority, err)
	}
	if !c.IsCA || len(c.URIs) != 1 || c.URIs[0].Scheme != scheme {
		return nil, uuid.Nil, fmt.Errorf("%w: the certificate of %q is not a CA certificate", ErrAuthority, c.Subject)
	}
	cluster, err := parseID(c.URIs[0].Host)
	if err != nil {
		return nil, uuid.Nil, fmt.Errorf("%w: the certificate of %q does not identify a cluster", ErrAuthority, c.Subject)
	}
	return c, cluster, nil
}

// Certificate returns the authority's own (DER): what others know it by.
func (a *Authority) Certificate() []byte { return a.certificate.Raw }

// Key returns the private key (PKCS #8). It is never kept unless sealed.
func (a *Authority) Key() ([]byte, error) { return x509.MarshalPKCS8PrivateKey(a.key) }

// Sign returns a certificate (DER) for the key in the request (DER). It is for the identity given:
// whatever else the request says does not count.
func (a *Authority) Sign(request []byte, id Identity, now time.Time) ([]byte, error) {
	key, err := requestedKey(request)
	if err != nil {
		return nil, err
	}
	if id.Cluster != a.cluster || id.Node == uuid.Nil || id.Roles == 0 {
		return nil, fmt.Errorf("%v, roles %q: %w: not a node of the authority's cluster", id, id.Roles, ErrRequest)
	}
	if len(id.Machine) > maxMachine || len(id.ClusterName) > maxMachine {
		return nil, fmt.Errorf("%v: %w: names must have at most %d bytes", id, ErrRequest, maxMachine)
	}
	begin, end := now.Add(-backdated), now.Add(NodeTime)
	if end.After(a.certificate.NotAfter) {
		end = a.certificate.NotAfter
	}
	if begin.Before(a.certificate.NotBefore) {
		begin = a.certificate.NotBefore
	}
	if !now.Before(end) || now.Before(begin) {
		return nil, fmt.Errorf("%w: it is valid from %s to %s, but today is %s", ErrAuthority, day(a.certificate.NotBefore), day(a.certificate.NotAfter), day(now))
	}
	return x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: id.subject(), URIs: []*url.URL{id.uri()}, NotBefore: begin, NotAfter: end,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}, a.certificate, key, a.key)
}

// requestedKey returns the key in a request whose sender has proved to own it.
func requestedKey(request []byte) (*ecdsa.PublicKey, error) {
	r, err := x509.ParseCertificateRequest(request)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrRequest, err)
	}
	if err := r.CheckSignature(); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrRequest, err)
	}
	key, ok := r.PublicKey.(*ecdsa.PublicKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, fmt.Errorf("%w: its key is not an ECDSA P-256 key", ErrRequest)
	}
	return key, nil
}

// NameOf returns the name by which a client tells a server that it knows the authority with the
// fingerprint.
func NameOf(authority [sha256.Size]byte) string { return hex.EncodeToString(authority[:nameSize]) }

// nameSize is how much of the fingerprint a name has. Part of the format.
const nameSize = 16

// Fingerprint is what a certificate (DER) is known by: SHA-256.
func Fingerprint(certificate []byte) [sha256.Size]byte { return sha256.Sum256(certificate) }

package trust

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"time"
)

// WebsiteTime is how long a certificate for browsers is valid. They refuse much longer ones.
const WebsiteTime = 365 * 24 * time.Hour

// SignWebsite returns a new key with a certificate that browsers accept for these host names and IP
// addresses, if they trust the authority. It names no node, so no member of the cluster accepts it.
func (a *Authority) SignWebsite(hosts []string, now time.Time) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "pstorage console", Organization: a.certificate.Subject.Organization},
		NotBefore: now.Add(-backdated), NotAfter: now.Add(WebsiteTime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, BasicConstraintsValid: true,
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, key.Public(), a.key)
	if err != nil {
		return nil, fmt.Errorf("certificate for %v: %w", hosts, err)
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

// TransitionTime is how long after a rotation begins web clients can still trust the previous
// authority.
const TransitionTime = 30 * 24 * time.Hour

// TransitionEnd returns until when the web clients of an authority (DER) are served beside those of
// its successor. It follows from the certificates, so all servers agree on it, even after a
// restart. It is zero if the successor cannot cross-sign.
func TransitionEnd(previous, successor []byte) time.Time {
	old, _, oldErr := parseAuthorityCertificate(previous)
	next, _, nextErr := parseAuthorityCertificate(successor)
	if oldErr != nil || nextErr != nil || next.MaxPathLenZero {
		return time.Time{}
	}
	if end := next.NotAfter.Add(TransitionTime - AuthorityTime); end.Before(old.NotAfter) {
		return end
	}
	return old.NotAfter
}

// CrossSign returns a certificate (DER) by which the clients of a accept the websites of the
// previous authority (DER) until TransitionEnd, with a margin for their clocks. Nodes accept no
// intermediate certificate, so it means nothing to them.
func (a *Authority) CrossSign(previous []byte) ([]byte, error) {
	old, _, err := parseAuthorityCertificate(previous)
	if err != nil {
		return nil, err
	}
	return x509.CreateCertificate(rand.Reader, &x509.Certificate{
		RawSubject: old.RawSubject, SubjectKeyId: old.SubjectKeyId,
		NotBefore: old.NotBefore, NotAfter: TransitionEnd(previous, a.Certificate()).Add(backdated),
		KeyUsage: x509.KeyUsageCertSign, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
	}, a.certificate, old.PublicKey, a.key)
}

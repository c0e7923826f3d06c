package nbd

//lint:file-ignore SA1019 x509.ParseRevocationList rejects version 1, which "openssl ca" writes by default.

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"pstorage/internal/smallfile"
)

var (
	errRevoked      = errors.New("the certificate is revoked")
	errDamagedList  = errors.New("it is not a valid revocation list in PEM format")
	errUnsignedList = errors.New("the revocation list is damaged, or its issuer is not in " + caFile)
)

type revocationLists []*pkix.CertificateList

// readRevocationLists reads a file that need not exist. An outdated list still applies.
func readRevocationLists(name string, authorities []*x509.Certificate) (revocationLists, error) {
	if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) { // a dangling link is an error
		return nil, nil
	}
	text, err := smallfile.ReadText(name, smallfile.DefaultLimit)
	if err != nil {
		return nil, err
	}
	lists, err := parseRevocationLists(text, authorities)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; replace or remove it", name, err)
	}
	return lists, nil
}

// parseRevocationLists checks the signatures, because nothing else shows a damaged serial number.
func parseRevocationLists(text string, authorities []*x509.Certificate) (lists revocationLists, _ error) {
	for b, rest := pem.Decode([]byte(text)); b != nil; b, rest = pem.Decode(rest) {
		if b.Type != "X509 CRL" {
			continue
		}
		list, err := x509.ParseDERCRL(b.Bytes)
		if err != nil {
			return nil, errDamagedList
		}
		if !slices.ContainsFunc(authorities, func(c *x509.Certificate) bool { return c.CheckCRLSignature(list) == nil }) {
			return nil, errUnsignedList
		}
		lists = append(lists, list)
	}
	// pem.Decode skips a damaged block without an error.
	if len(lists) == 0 || len(lists) != max(strings.Count(text, "-----BEGIN X509 CRL"), strings.Count(text, "-----END X509 CRL")) {
		return nil, errDamagedList
	}
	return lists, nil
}

// verify fails if the client's certificate, or a CA that it depends on, is revoked.
func (lists revocationLists) verify(state tls.ConnectionState) error {
	for _, chain := range state.VerifiedChains {
		for _, c := range chain {
			var issuer pkix.RDNSequence // equal names can differ in their encoding
			if _, err := asn1.Unmarshal(c.RawIssuer, &issuer); err != nil {
				return err
			}
			for _, list := range lists {
				for _, entry := range list.TBSCertList.RevokedCertificates {
					if entry.SerialNumber.Cmp(c.SerialNumber) == 0 && list.TBSCertList.Issuer.String() == issuer.String() {
						return fmt.Errorf("%s: %w", c.Subject, errRevoked)
					}
				}
			}
		}
	}
	return nil
}

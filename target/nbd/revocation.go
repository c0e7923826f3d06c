package nbd

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"pstorage/internal/smallfile"
)

var errRevoked = errors.New("the certificate is revoked")

// revocationList is the part of a CRL that matters here. x509.ParseRevocationList rejects version
// 1, which "openssl ca" writes unless it is configured to number its lists.
type revocationList struct {
	Signed struct {
		Version    int `asn1:"optional"`
		Algorithm  pkix.AlgorithmIdentifier
		Issuer     pkix.RDNSequence
		ThisUpdate time.Time
		NextUpdate time.Time                 `asn1:"optional"`
		Revoked    []pkix.RevokedCertificate `asn1:"optional"`
	}
}

type revocationLists []revocationList

// readRevocationLists reads a file that need not exist. The file is as trusted as the CA's
// certificate next to it, so signatures are not checked, and an outdated list still applies.
func readRevocationLists(name string) (revocationLists, error) {
	text, err := smallfile.ReadText(name, smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	lists := parseRevocationLists(text)
	if lists == nil {
		return nil, fmt.Errorf("%s is not a valid revocation list in PEM format; replace or remove it", name)
	}
	return lists, nil
}

// parseRevocationLists returns nil if the text has no list, or a damaged one.
func parseRevocationLists(text string) (lists revocationLists) {
	for b, rest := pem.Decode([]byte(text)); b != nil; b, rest = pem.Decode(rest) {
		var list revocationList
		if _, err := asn1.Unmarshal(b.Bytes, &list); b.Type == "X509 CRL" && err == nil {
			lists = append(lists, list)
		}
	}
	// pem.Decode skips a damaged block without an error.
	if len(lists) != strings.Count(text, "-----BEGIN X509 CRL") {
		return nil
	}
	return lists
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
				for _, entry := range list.Signed.Revoked {
					if entry.SerialNumber.Cmp(c.SerialNumber) == 0 && list.Signed.Issuer.String() == issuer.String() {
						return fmt.Errorf("%s: %w", c.Subject, errRevoked)
					}
				}
			}
		}
	}
	return nil
}

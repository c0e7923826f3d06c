package nbd

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// encodeList returns an outdated CRL. Version 0 is omitted, as in a list of version 1.
func encodeList(t testing.TB, version int, issuer string, serials ...int64) []byte {
	t.Helper()
	var list revocationList
	s := &list.Signed
	s.Version, s.Issuer = version, pkix.Name{CommonName: issuer}.ToRDNSequence()
	s.Algorithm.Algorithm = asn1.ObjectIdentifier{1, 2, 840, 10045, 4, 3, 2}
	s.ThisUpdate, s.NextUpdate = time.Unix(1, 0), time.Unix(2, 0)
	for _, serial := range serials {
		s.Revoked = append(s.Revoked, pkix.RevokedCertificate{SerialNumber: big.NewInt(serial), RevocationTime: s.ThisUpdate})
	}
	der, err := asn1.Marshal(list)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})
}

func TestRevokedCertificatesAreRefused(t *testing.T) {
	a := newAuthority(t)
	dir := a.write()
	config, err := Certificates(dir, false)
	if err != nil {
		t.Fatal(err)
	}
	_, path := startWith(t, Config{Catalog: demo(t), TLS: TLS{Mode: TLSRequire, Config: config}})
	client, ca := a.clientConfig(), a.cert.Subject.CommonName
	leaf, err := x509.ParseCertificate(client.Certificates[0].Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	serial, empty := leaf.SerialNumber.Int64(), encodeList(t, 1, ca)
	for name, c := range map[string]struct {
		file              []byte
		admitted, invalid bool
	}{
		"empty list":     {file: empty, admitted: true},
		"another serial": {file: encodeList(t, 1, ca, serial+1), admitted: true},
		"another issuer": {file: encodeList(t, 1, "other", serial), admitted: true},
		"version 1":      {file: encodeList(t, 0, ca, serial)},
		"second list":    {file: slices.Concat(empty, encodeList(t, 1, ca, serial+1, serial))},
		"revoked CA":     {file: encodeList(t, 1, ca, a.cert.SerialNumber.Int64())},
		"empty file":     {invalid: true},
		"truncated":      {file: slices.Concat(empty, empty[:40]), invalid: true},
	} {
		if err := os.WriteFile(filepath.Join(dir, "ca-crl.pem"), c.file, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Certificates(dir, false); errors.Is(err, errCertificates) != c.invalid {
			t.Errorf("%s: %v", name, err)
		}
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			p := dial(t, path)
			p.greet(flagFixedNewstyle | flagNoZeroes)
			p.option(optStartTLS, nil)
			p.wantReply(optStartTLS, repAck)
			limited := client.Clone()
			limited.MaxVersion = version
			conn := tls.Client(p.Conn, limited)
			_, _ = conn.Write(encodeOption(optList, nil)) // the read shows the result
			if n, err := conn.Read(make([]byte, 1)); n > 0 != c.admitted || isTimeout(err) {
				t.Errorf("%s, %s: %d bytes, %v", name, tls.VersionName(version), n, err)
			}
		}
	}
}

func FuzzRevocationLists(f *testing.F) {
	for version := range 2 {
		list, _ := pem.Decode(encodeList(f, version, "ca", 1, 2))
		f.Add(list.Bytes)
	}
	issuer, err := asn1.Marshal(pkix.Name{CommonName: "ca"}.ToRDNSequence())
	if err != nil {
		f.Fatal(err)
	}
	client := tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{SerialNumber: big.NewInt(7), RawIssuer: issuer}}}}
	revoking := string(encodeList(f, 1, "ca", 7))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, first := range [][]byte{data, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: data})} {
			if lists := parseRevocationLists(string(first) + "\n" + revoking); lists != nil && !errors.Is(lists.verify(client), errRevoked) {
				t.Errorf("%q hides the list after it", first)
			}
		}
	})
}

package nbd

//lint:file-ignore SA1019 Only the old types can encode a list of version 1.

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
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

// revoke returns an outdated CRL. Version 0 is omitted, as in a list of version 1.
func (a *authority) revoke(version int, issuer string, serials ...int64) []byte {
	a.t.Helper()
	s := pkix.TBSCertificateList{Version: version, Issuer: pkix.Name{CommonName: issuer}.ToRDNSequence(),
		ThisUpdate: time.Unix(1, 0), NextUpdate: time.Unix(2, 0)}
	s.Signature.Algorithm = asn1.ObjectIdentifier{1, 2, 840, 10045, 4, 3, 2}
	for _, serial := range serials {
		s.RevokedCertificates = append(s.RevokedCertificates, pkix.RevokedCertificate{SerialNumber: big.NewInt(serial), RevocationTime: s.ThisUpdate})
	}
	signed, err := asn1.Marshal(s)
	digest := sha256.Sum256(signed)
	signature, errSign := ecdsa.SignASN1(rand.Reader, a.key, digest[:])
	der, errList := asn1.Marshal(pkix.CertificateList{TBSCertList: s, SignatureAlgorithm: s.Signature,
		SignatureValue: asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}})
	if err := errors.Join(err, errSign, errList); err != nil {
		a.t.Fatal(err)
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
	serial, empty := leaf.SerialNumber.Int64(), a.revoke(1, ca)
	for name, c := range map[string]struct {
		file              []byte
		admitted, invalid bool
	}{
		"empty list":     {file: empty, admitted: true},
		"another serial": {file: a.revoke(1, ca, serial+1), admitted: true},
		"another issuer": {file: a.revoke(1, "other", serial), admitted: true},
		"version 1":      {file: a.revoke(0, ca, serial)},
		"second list":    {file: slices.Concat(empty, a.revoke(1, ca, serial+1, serial))},
		"revoked CA":     {file: a.revoke(1, ca, a.cert.SerialNumber.Int64())},
		"another signer": {file: newAuthority(t).revoke(1, ca), invalid: true},
		"damaged header": {file: slices.Concat(empty[1:], empty), invalid: true},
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

func TestADanglingLinkIsNotAnAbsentRevocationList(t *testing.T) {
	dir := newAuthority(t).write()
	if err := os.Symlink("nowhere", filepath.Join(dir, revocationFile)); err != nil {
		t.Fatal(err)
	}
	if _, err := Certificates(dir, false); !errors.Is(err, errCertificates) {
		t.Errorf("the result is %v", err)
	}
}

// FuzzRevocationLists damages a list, which must then be refused or still revoke its certificate.
func FuzzRevocationLists(f *testing.F) {
	a := newAuthority(f)
	list, _ := pem.Decode(a.revoke(0, a.cert.Subject.CommonName, a.cert.SerialNumber.Int64()))
	for at := range list.Bytes {
		f.Add(uint8(at), []byte{1})
	}
	client := tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{a.cert}}}
	f.Fuzz(func(t *testing.T, at uint8, damage []byte) {
		der := slices.Clone(list.Bytes)
		for i, b := range damage {
			der[(int(at)+i)%len(der)] ^= b
		}
		text := pem.EncodeToMemory(&pem.Block{Type: list.Type, Bytes: der})
		if lists, err := parseRevocationLists(string(text), []*x509.Certificate{a.cert}); err == nil && !errors.Is(lists.verify(client), errRevoked) {
			t.Errorf("the list revokes nothing:\n%s", text)
		}
	})
}

package console

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"pstorage/meta/trust"
)

// issued is a certificate as the files have it.
type issued struct {
	leaf       []byte
	chain, key string
}

func issue(t *testing.T, at time.Time) issued {
	authority, err := trust.NewAuthority(uuid.New(), "other", at)
	if err != nil {
		t.Fatal(err)
	}
	c, err := authority.SignWebsite([]string{"console.example"}, at)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return issued{c.Leaf.Raw, encode("CERTIFICATE", c.Leaf.Raw) + encode("CERTIFICATE", authority.Certificate()), encode("PRIVATE KEY", key)}
}

func TestOnlyAUsablePairReplacesTheCertificate(t *testing.T) {
	var log strings.Builder
	dir := t.TempDir()
	own := &ownCertificate{files: CertificateFiles{filepath.Join(dir, "cert"), filepath.Join(dir, "key")}, log: slog.New(slog.NewTextHandler(&log, nil))}
	first, second := issue(t, time.Now()), issue(t, time.Now())
	expired, early := issue(t, time.Now().Add(-2*trust.WebsiteTime)), issue(t, time.Now().Add(trust.WebsiteTime))
	for _, step := range []struct {
		name, chain, key string
		want             []byte
		warns            bool
	}{
		{"a mismatch at the start", first.chain, second.key, nil, true},
		{"corrected", first.chain, first.key, first.leaf, false},
		{"empty", "", first.key, first.leaf, true},
		{"the key is not renewed yet", second.chain, first.key, first.leaf, true},
		{"half of a key", second.chain, second.key[:100], first.leaf, true},
		{"half of the last certificate", second.chain[:len(second.chain)-100], second.key, first.leaf, true},
		{"expired", expired.chain, expired.key, first.leaf, true},
		{"not valid yet", early.chain, early.key, first.leaf, true},
		{"renewed, in one file", second.key + second.chain, second.key + second.chain, second.leaf, false},
	} {
		if err := errors.Join(os.WriteFile(own.files.Certificate, []byte(step.chain), 0o600), os.WriteFile(own.files.Key, []byte(step.key), 0o600)); err != nil {
			t.Fatal(err)
		}
		log.Reset()
		own.reload()
		own.reload()
		var got []byte
		if c := own.current.Load(); c != nil {
			got = c.Leaf.Raw
		}
		if !bytes.Equal(got, step.want) || strings.Count(log.String(), "\n") != 1 || strings.Contains(log.String(), "WARN") != step.warns {
			t.Errorf("%s: the expected certificate is served: %v; log:\n%s", step.name, bytes.Equal(got, step.want), &log)
		}
	}
}

func TestACertificateThatWillNotWorkIsAProblem(t *testing.T) {
	now := time.Now()
	oldChain := issue(t, now)
	oldChain.chain += issue(t, now.Add(-2*trust.WebsiteTime)).chain
	for want, c := range map[string]issued{
		"intermediate":     oldChain,
		"":                 issue(t, now),
		"expires on":       issue(t, now.Add(expiryNotice/2-trust.WebsiteTime)),
		"expired on":       issue(t, now.Add(-2*trust.WebsiteTime)),
		"not valid before": issue(t, now.Add(trust.WebsiteTime)),
		"cannot be loaded": {},
	} {
		file, console := filepath.Join(t.TempDir(), "both"), &Console{}
		if err := os.WriteFile(file, []byte(c.chain+c.key), 0o600); err != nil {
			t.Fatal(err)
		}
		console.own.files, console.own.log = CertificateFiles{file, file}, slog.New(slog.DiscardHandler)
		console.own.reload()
		if got := console.CertificateProblem(); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

//go:build e2e

package e2e

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

// TestEncryptionAsDocumented creates certificates as docs/how-to/nbd.md says, and uses them.
func TestEncryptionAsDocumented(t *testing.T) {
	t.Parallel()
	need(t, "openssl", "nbdinfo")
	text, err := os.ReadFile("../../docs/how-to/nbd.md")
	if err != nil {
		t.Fatal(err)
	}
	dir, script := t.TempDir(), ""
	_, section, _ := strings.Cut(string(text), "## Encrypt NBD with TLS")
	for line := range strings.Lines(section) {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			script += command
		} else if strings.HasPrefix(line, "## ") {
			break
		}
	}
	openssl := exec.Command("sh", "-ec", script)
	openssl.Dir = dir
	if out, err := openssl.CombinedOutput(); err != nil || !strings.Contains(script, "server-cert.pem") {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	p, err := cluster.Start(newContext(t), "bench-target", filepath.Join(t.TempDir(), "log"), nil,
		binary, "bench-target", "--size", "16M", "--nbd", "127.0.0.1:0", "--nbd-tls", "require", "--nbd-tls-certificates", dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	uri := p.URL("nbds://") + "?tls-certificates=" + dir
	if out, err := exec.Command("nbdinfo", uri).CombinedOutput(); err != nil || !strings.Contains(string(out), "with TLS") {
		t.Errorf("nbdinfo %s: %v\n%s", uri, err, out)
	}
	u := newUp(t, "--nbd-tls", "require", "--nbd-tls-certificates", dir)
	if out, err := exec.Command("nbdinfo", u.NBD("demo")+"?tls-certificates="+dir).CombinedOutput(); err != nil || !strings.Contains(string(out), "with TLS") {
		t.Errorf("nbdinfo %s: %v\n%s", u.NBD("demo"), err, out)
	}
	if out, err := exec.Command("nbdinfo", strings.Replace(p.URL("nbds://"), "nbds", "nbd", 1)).CombinedOutput(); err == nil {
		t.Errorf("without TLS: %s", out)
	}
}

func TestUpIsDegradedWhileItsNBDCertificateHasExpired(t *testing.T) {
	t.Parallel()
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "server-key.pem"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
	for name, left := range map[string]time.Duration{"server-cert.pem": 1000 * time.Hour, "ca-cert.pem": -time.Hour} {
		c := &x509.Certificate{NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(left)}
		der, err := x509.CreateCertificate(rand.Reader, c, c, public, private)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	}
	u := newUp(t, "--nbd-tls", "require", "--nbd-tls-certificates", dir, "--console", "127.0.0.1:0", "--console-cert", filepath.Join(dir, "missing.pem"))
	eventually.Succeeds(t, time.Minute, func() error {
		out, err := u.Run(newContext(t), "", "stat", "--json")
		for _, want := range []string{`"degraded"`, `"nbd-certificate-invalid"`, "expired NBD certificate in ca-cert.pem", `"console-certificate"`} {
			if !strings.Contains(out, want) {
				return fmt.Errorf("no %s in %s: %v", want, out, err)
			}
		}
		return nil
	})
}

//go:build e2e

package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
)

func TestReportHasAllDaemonsAndNoSecrets(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 2, Replicas: "1", Closed: true})
	data, chap := "data of a user", "chap-secret-of-a-user"
	command(t, c, "create", "v", "-s", "16M")
	client := connect(t, c.NBD("v"))
	must(t, client.Write([]byte(strings.Repeat(data, 4096)[:4096]), 0))
	must(t, client.Flush())
	if out, err := c.RunWith(newContext(t), chap+"\n", "iscsi", "account-create", "-u", "user"); err != nil {
		t.Fatal(out, err)
	}
	secrets := []string{data, chap}
	for _, name := range []string{"token", "mds1/secret.key", "etc/pstorage/clusters/" + cluster.Name + "/auth_digest.key"} {
		secrets = append(secrets, secretsIn(t, filepath.Join(c.Dir, name))...)
	}
	c.CS[1].Kill()

	// Without their sockets, the daemons are asked through the metadata servers.
	sockets := filepath.Join(c.Dir, "run/pstorage", cluster.Name, "report")
	must(t, os.Rename(sockets, sockets+".away"))
	all := reportOf(t, c, secrets)
	client.Close() // not earlier: an idle volume is closed, and then has no metrics
	for name, want := range map[string]string{
		"cluster/stat.txt": "MDS nodes", "cluster/iscsi-account-list.txt": "user", "missing.txt": "cs2 on",
		"mds1/log.txt": "leads", "mds1/state.json": "chunk_servers", "cs1/log.txt": "level=",
		"targetd/metrics.txt": "pstorage_volume_", "targetd/goroutines.txt": "goroutine",
	} {
		if !strings.Contains(all[name], want) {
			t.Errorf("%s does not say %q: %.300s", name, want, all[name])
		}
	}

	must(t, os.Rename(sockets+".away", sockets))
	c.MDS[0].Kill()
	here := reportOf(t, c, secrets, "--timeout", "5s")
	for _, name := range []string{"cs1/log.txt", "targetd/goroutines.txt", "this-machine/services.list"} {
		if here[name] == "" {
			t.Errorf("without metadata servers there is no %s", name)
		}
	}
	c.Targets.Kill() // it would wait for servers that are gone
}

// secretsIn returns the lines of a file with a secret, and what others would make of its bytes.
func secretsIn(t *testing.T, path string) (secrets []string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	const least = 16 // a shorter line is found by chance
	private, _, _ := strings.Cut(string(text), "-----BEGIN CERTIFICATE")
	for line := range strings.Lines(private) {
		if line = strings.TrimSpace(line); len(line) >= least && !strings.HasPrefix(line, "-----") {
			secrets = append(secrets, line)
		}
	}
	head := text[:min(least, len(text))]
	return append(secrets, hex.EncodeToString(head), base64.StdEncoding.EncodeToString(head)[:least])
}

// reportOf makes a report, checks that it has no secrets, and returns its files by the last parts
// of their names.
func reportOf(t *testing.T, c *cluster.Cluster, secrets []string, options ...string) map[string]string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "report.tgz")
	command(t, c, append(options, "make-report", "-f", name)...)
	packed, err := os.ReadFile(name)
	must(t, err)
	unpacked, err := gzip.NewReader(bytes.NewReader(packed))
	must(t, err)
	files := map[string]string{}
	for in := tar.NewReader(unpacked); ; {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		must(t, err)
		text, err := io.ReadAll(in)
		must(t, err)
		for _, secret := range secrets {
			if bytes.Contains(text, []byte(secret)) {
				t.Errorf("%s has the secret %q", header.Name, secret)
			}
		}
		_, short, _ := strings.Cut(header.Name, "/")
		for _, daemon := range []string{"mds1", "cs1", "targetd"} {
			if _, file, found := strings.Cut(short, daemon+"/"); found {
				short = daemon + "/" + file
			}
		}
		files[short] = string(text)
	}
}

//go:build e2e

package mirror

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/ports"
)

const (
	kib = 1 << 10
	mib = 1 << 20
)

var binary string

func TestMain(m *testing.M) { os.Exit(cluster.WithProgram(&binary, m.Run)) }

// process is a cluster of `pstorage up`.
type process struct {
	*cluster.Up
	t       *testing.T
	address string // for its peer
}

func startProcess(t *testing.T) *process {
	port, err := ports.Free()
	metrics, metricsErr := ports.Free()
	if err = errors.Join(err, metricsErr); err != nil {
		t.Fatal(err)
	}
	u, err := cluster.StartUp(eventually.Context(t), binary, filepath.Join(t.TempDir(), "data"),
		"--cs", "1", "--chunk-size", "1M", "--metrics", ports.Local(metrics))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(u.Kill)
	return &process{u, t, ports.Local(port)}
}

// expect runs a command line, and returns its output, which must match a pattern.
func (p *process) expect(line, pattern string) string {
	p.t.Helper()
	out, err := p.Run(p.t.Context(), "", strings.Fields(line)...)
	if failure, fails := strings.CutPrefix(pattern, "!"); fails != (err != nil) || !regexp.MustCompile(failure).MatchString(out) {
		p.t.Fatalf("%s: got %v, want %q:\n%s", line, err, pattern, out)
	}
	return out
}

// await repeats a command until it succeeds and prints the text.
func (p *process) await(line, text string) {
	p.t.Helper()
	eventually.Succeeds(p.t, time.Minute, func() error {
		if out, err := p.Run(p.t.Context(), "", strings.Fields(line)...); err != nil || !strings.Contains(out, text) {
			return fmt.Errorf("%s: got %v, want %q:\n%s", line, err, text, out)
		}
		return nil
	})
}

func (p *process) status() (m views.Mirror) {
	if err := json.Unmarshal([]byte(p.expect("mirror status shop --json", "")), &m); err != nil {
		p.t.Fatal(err)
	}
	return m
}

func (p *process) with(volume string, f func(*nbd.Client) error) {
	p.t.Helper()
	client, err := nbd.Connect(strings.TrimSuffix(p.NBD("demo"), "demo") + volume)
	if err != nil {
		p.t.Fatal(err)
	}
	defer client.Close()
	if err := f(client); err != nil {
		p.t.Fatal(err)
	}
}

func (p *process) write(data []byte) {
	p.t.Helper()
	p.with("db", func(c *nbd.Client) error { return c.Write(data, 0) })
}

func (p *process) verify(volume string, want []byte) {
	p.t.Helper()
	got := make([]byte, len(want))
	if p.with(volume, func(c *nbd.Client) error { return c.Read(got, 0) }); !bytes.Equal(got, want) {
		p.t.Fatalf("%s has the wrong contents", volume)
	}
}

func TestFailoverAndFailbackByCommands(t *testing.T) {
	t.Parallel()
	east, west := startProcess(t), startProcess(t)
	if conn, err := net.Dial("tcp", east.address); err == nil {
		conn.Close()
		t.Fatal("the port is open before any pairing")
	}
	first, second, third := blocktest.Bytes(1, 2*mib), blocktest.Bytes(2, 64*kib), blocktest.Bytes(3, 64*kib)
	east.expect("create db -s 64M", "")
	east.write(first)
	token := east.expect("mirror invite west --address "+east.address, "^pstorage-mirror-1")
	if _, err := west.Run(t.Context(), token, "--timeout", "2m", "mirror", "join", "east", "--address", west.address, "--token-file", "-"); err != nil {
		t.Fatal(err)
	}
	east.expect("mirror create shop db --peer west --interval 59s", "!between 1 minute")
	east.expect("mirror create shop db --peer west --interval 1h", "created mirror shop")
	east.expect("mirror sync shop", "replicated mirror shop to west")
	west.expect("mirror status", `shop +east +secondary +ok`)
	west.expect("mirror clone shop drill", "drill/db")
	west.verify("drill/db", first)
	west.expect("mirror promote shop", "!east is primary")
	west.expect("mirror demote shop", "^mirror shop is secondary at this site")
	west.expect("mirror resync shop --yes", "^mirror shop is secondary at this site")

	east.write(second)
	west.expect("mirror promote shop --force", "!--yes")
	west.expect("mirror promote shop --force --yes", "promoted")
	west.verify("db", first)
	west.write(third)
	east.expect("mirror demote shop", "run mirror resync")
	east.expect("stat", "unreplicated writes")
	east.expect("mirror resync shop --yes", "resynchronized")
	west.expect("mirror demote shop", "demoted")
	east.expect("mirror promote shop", "promoted")
	east.verify("db", append(third, first[len(third):]...))
	east.verify("db@"+regexp.MustCompile(`diverged-[-0-9a-f]+`).FindString(east.expect("snapshot list db", "diverged-")), second)
	if sent := west.status().SentBytes; sent == 0 || sent > 80*kib {
		t.Errorf("the failback of 64 KiB sent %d bytes", sent)
	}
	if sent, err := east.Metric(t.Context(), "pstorage_mds_mirror_sent_bytes_total"); err != nil || sent < 2*mib {
		t.Errorf("the metric counts %v bytes: %v", sent, err)
	}
	west.await("get-event", "forcibly promoted")
}

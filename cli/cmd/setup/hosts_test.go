package setup_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/cli"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/internal/lockfile"
	"pstorage/itest/harness/eventually"
)

// TestMain makes the test binary serve as pstorage.
func TestMain(m *testing.M) {
	if os.Args[0] == cmdutil.ProgramName {
		os.Exit(cli.Main(""))
	}
	os.Exit(m.Run())
}

// machine is a host below its own PSTORAGE_ROOT, with its own loopback address.
type machine struct {
	t                   *testing.T
	root, address, disk string
}

func newMachine(t *testing.T, name string) *machine {
	// Test processes run concurrently, so the address must differ between runs.
	m := &machine{t: t, root: t.TempDir(), address: fmt.Sprintf("127.%d.%d.%d", 100+rand.N(100), rand.N(256), 1+rand.N(254))}
	m.disk = filepath.Join(m.root, "disk")
	m.put("etc/pstorage/host_id", name)
	m.put("etc/hostname", name)
	m.put("etc/pstorage/daemons.env", "TARGETD_ARGS=--nbd "+m.address+":10809 --iscsi=\n")
	t.Cleanup(m.powerOff)
	return m
}

func (m *machine) put(name, text string) {
	m.t.Helper()
	path := filepath.Join(m.root, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		m.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) has(name string) bool {
	_, err := os.Stat(filepath.Join(m.root, name))
	return err == nil
}

// daemons returns the process IDs of the machine's daemons.
func (m *machine) daemons() (pids []int) {
	_ = filepath.WalkDir(m.root, func(path string, _ fs.DirEntry, _ error) error {
		if filepath.Base(path) != host.LockName {
			return nil
		}
		if pid, held := lockfile.Held(path); held && pid > 0 {
			pids = append(pids, pid)
		}
		return nil
	})
	return pids
}

func (m *machine) powerOff() {
	for pids := m.daemons(); len(pids) > 0; pids = m.daemons() {
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// execute runs a command in a process of its own, which is killed when the context ends.
func (m *machine) execute(ctx context.Context, stderr io.Writer, args []string) (string, int) {
	flags := []string{"-c", "pcs1"} // another test may be running "pstorage up"
	if args[0] == "init" || args[0] == "join" {
		flags = []string{"-a", m.address}
	}
	program, _ := os.Executable()
	command := exec.CommandContext(ctx, program, slices.Concat(args, flags)...)
	command.Args[0], command.Stderr, command.Env = cmdutil.ProgramName, stderr, append(os.Environ(), "PSTORAGE_ROOT="+m.root)
	out, _ := command.Output()
	return string(out), command.ProcessState.ExitCode()
}

// run returns standard error followed by standard output.
func (m *machine) run(args ...string) (string, int) {
	var stderr bytes.Buffer
	out, code := m.execute(m.t.Context(), &stderr, args)
	return stderr.String() + out, code
}

func (m *machine) must(args ...string) string {
	m.t.Helper()
	out, code := m.run(args...)
	if code != cmdutil.ExitOK {
		m.t.Fatalf("%q: exit %d\n%s", args, code, out)
	}
	return out
}

func (m *machine) refuses(want string, args ...string) {
	m.t.Helper()
	if out, code := m.run(args...); code == cmdutil.ExitOK || !strings.Contains(out, want) {
		m.t.Errorf("%q: exit %d, want a failure with %q\n%s", args, code, want, out)
	}
}

// interrupter kills a command when it announces a step that no earlier attempt has reached.
type interrupter struct {
	said    bytes.Buffer
	reached map[string]bool
	cancel  func()
}

var stepLine = regexp.MustCompile(`(?m)^\[\d+/\d+\] (.*)`)

func (i *interrupter) Write(p []byte) (int, error) {
	for _, m := range stepLine.FindAllSubmatch(p, -1) {
		if !i.reached[string(m[1])] {
			i.reached[string(m[1])] = true
			i.cancel()
		}
	}
	return i.said.Write(p)
}

// interrupted repeats a command, which is killed in each of its steps, until it succeeds.
func (m *machine) interrupted(args ...string) string {
	m.t.Helper()
	for reached := map[string]bool{}; ; {
		ctx, cancel := context.WithCancel(m.t.Context())
		stderr := &interrupter{reached: reached, cancel: cancel}
		out, code := m.execute(ctx, stderr, args)
		failed := ctx.Err() == nil
		cancel()
		switch {
		case code == cmdutil.ExitOK && len(reached) > 1:
			return out
		case failed:
			m.t.Fatalf("%q after %d steps: exit %d\n%s", args, len(reached), code, &stderr.said)
		}
	}
}

// servers returns the states of the cluster's metadata servers, sorted.
func (m *machine) servers() string {
	return strings.Join(slices.Sorted(slices.Values(views.Map(m.members(), func(s views.MDS) string { return s.Status }))), " ")
}

// awaitServers waits for these states, which follow a command at the leader's own pace.
func (m *machine) awaitServers(want string) {
	m.t.Helper()
	err := eventually.Within(m.t.Context(), time.Minute, 100*time.Millisecond, func(context.Context) error {
		if got := m.servers(); got != want {
			return fmt.Errorf("the metadata servers are %s, not %s", got, want)
		}
		return nil
	})
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) members() (all []views.MDS) {
	m.t.Helper()
	out, _ := m.execute(m.t.Context(), io.Discard, []string{"list-services", "-M", "--json"})
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		m.t.Fatal(err, out)
	}
	return all
}

// await repeats a command until it succeeds.
func (m *machine) await(args ...string) {
	m.t.Helper()
	m.awaitOutput("", args...)
}

// awaitOutput repeats a command until it succeeds and prints a text.
func (m *machine) awaitOutput(want string, args ...string) {
	m.t.Helper()
	err := eventually.Within(m.t.Context(), time.Minute, 100*time.Millisecond, func(context.Context) error {
		if out, code := m.run(args...); code != cmdutil.ExitOK || !strings.Contains(out, want) {
			return fmt.Errorf("%q: exit %d\n%s", args, code, out)
		}
		return nil
	})
	if err != nil {
		m.t.Fatal(err)
	}
}

func tokenIn(t *testing.T, out string) string {
	t.Helper()
	m := regexp.MustCompile(`\n    pstorage join (\S+)`).FindStringSubmatch(out)
	if m == nil {
		t.Fatalf("no join command in\n%s", out)
	}
	return m[1]
}

func contains(t *testing.T, out string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(out, part) {
			t.Errorf("%q is missing from\n%s", part, out)
		}
	}
}

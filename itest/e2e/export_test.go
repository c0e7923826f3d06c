//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/expected"
	"pstorage/itest/harness/nbd"
)

// exportLab is a cluster with a volume v of 64 MiB, a model of it, and a folder for exports.
type exportLab struct {
	t      *testing.T
	c      *cluster.Cluster
	model  *expected.Volume
	client *nbd.Client
	dir    string
}

func newExportLab(t *testing.T) *exportLab {
	t.Helper()
	c := newCluster(t, cluster.Options{})
	command(t, c, "create", "v", "-s", "64M", "--chunk-size", "1M")
	l := &exportLab{t, c, expected.New(64*mib, 17), connect(t, c.NBD("v")), t.TempDir()}
	t.Cleanup(func() { _ = l.client.Close() })
	return l
}

func (l *exportLab) change(writes int) {
	l.t.Helper()
	must(l.t, l.model.Run(l.client, writes, nil))
}

func (l *exportLab) file(name string) string { return filepath.Join(l.dir, name) }

// refused runs a command that has to fail, and returns its error output.
func (l *exportLab) refused(input []byte, code int, args ...string) string {
	l.t.Helper()
	cmd := l.command(args...)
	cmd.Stdin = bytes.NewReader(input)
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != code {
		l.t.Fatalf("%v: %v, want exit code %d: %s", args, err, code, out)
	}
	return string(out)
}

// command returns a command for the test to start.
func (l *exportLab) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(newContext(l.t), binary, append([]string{"-c", cluster.Name}, args...)...)
	cmd.Env = append(os.Environ(), "PSTORAGE_ROOT="+l.c.Dir)
	return cmd
}

// holds checks that an NBD export, of a volume or a snapshot, has the model's data.
func (l *exportLab) holds(export string) {
	l.t.Helper()
	client := connect(l.t, l.c.NBD(export))
	defer client.Close()
	if err := l.model.Verify(client); err != nil {
		l.t.Errorf("%s: %v", export, err)
	}
}

// importOf returns the import into a volume as the metadata servers report it, or nil if there is
// none.
func (l *exportLab) importOf(volume string) (out *struct{ Upto int64 }) {
	l.t.Helper()
	var v struct{ Import *struct{ Upto int64 } }
	if err := json.Unmarshal([]byte(command(l.t, l.c, "get-attr", volume, "--json")), &v); err != nil {
		l.t.Fatal(err)
	}
	return v.Import
}

// With real processes: a full export and increments are imported into another volume, which then
// equals the exported snapshots.
func TestImportedVolumesEqualTheExportedSnapshots(t *testing.T) {
	t.Parallel()
	l := newExportLab(t)
	l.change(400)
	command(t, l.c, "export", "v", "--keep", "one", "-o", l.file("one"))
	command(t, l.c, "import", "copy", l.file("one"))
	l.holds("v@one")
	l.holds("copy@one")
	since := "one"
	for _, name := range []string{"two", "three"} {
		l.change(100)
		command(t, l.c, "snapshot", "create", "v", "--name", name)
		command(t, l.c, "export", "v@"+name, "--since", since, "-o", l.file(name))
		command(t, l.c, "import", "copy", l.file(name))
		l.holds("copy@" + name)
		since = name
	}
	if info := command(t, l.c, "export-check", l.file("three")); !strings.Contains(info, "Snapshot: v@three\n") || !strings.Contains(info, "Complete: yes\n") {
		t.Error(info)
	}
	if out := command(t, l.c, "import", "copy", l.file("two")); !strings.Contains(out, "already imported") {
		t.Error(out)
	}
	l.holds("copy")
	_ = l.client.Close()
	identical(t, l.c)
}

// With real processes: an export reports a broken pipe, as when "ssh there import" has failed, and
// deletes the snapshot that it has taken for itself.
func TestAnExportIntoABrokenPipeLeavesNoSnapshot(t *testing.T) {
	t.Parallel()
	l := newExportLab(t)
	l.change(100)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	_ = r.Close()
	cmd := l.command("export", "v")
	cmd.Stdout = w
	if err := cmd.Run(); err == nil {
		t.Error("it says that it has exported")
	}
	_ = w.Close()
	if out := command(t, l.c, "snapshot", "list", "v", "--json"); strings.TrimSpace(out) != "[]" {
		t.Errorf("there is %s", out)
	}
}

// A killed export leaves its snapshot and a part of the file. The same command continues with both,
// and leaves only the whole file.
func TestAnExportOfAVolumeGoesOnAfterItWasKilled(t *testing.T) {
	t.Parallel()
	l := newExportLab(t)
	l.change(100)
	command(t, l.c, "snapshot", "create", "v", "--description", "taken by export")
	var taken []struct{ UUID string }
	if err := json.Unmarshal([]byte(command(t, l.c, "snapshot", "list", "v", "--json")), &taken); err != nil || len(taken) != 1 {
		t.Fatal(taken, err)
	}
	command(t, l.c, "export", "v@"+taken[0].UUID, "-o", l.file("whole"))
	whole, err := os.ReadFile(l.file("whole"))
	if err == nil {
		err = os.WriteFile(l.file("v.partial"), whole[:len(whole)/2], 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	l.change(100)
	command(t, l.c, "export", "v", "-o", l.file("v"))
	if got, err := os.ReadFile(l.file("v")); err != nil || !bytes.Equal(got, whole) {
		t.Errorf("%d bytes, want the %d of the snapshot: %v", len(got), len(whole), err)
	}
	if out := command(t, l.c, "snapshot", "list", "v", "--json"); strings.TrimSpace(out) != "[]" {
		t.Errorf("there is %s", out)
	}
}

// With real processes: a volume is switched to an older snapshot. An increment since its newest
// snapshot leads to its new contents.
func TestIncrementsGoOnAfterASwitch(t *testing.T) {
	t.Parallel()
	l := newExportLab(t)
	l.change(200)
	command(t, l.c, "export", "v", "--keep", "one", "-o", l.file("one"))
	first := l.model.Clone(18)
	l.change(200)
	command(t, l.c, "export", "v", "--keep", "two", "--since", "one", "-o", l.file("two"))
	for _, name := range []string{"one", "two"} {
		command(t, l.c, "import", "copy", l.file(name))
	}
	l.holds("copy@two")
	_ = l.client.Close()
	must(t, l.c.SwitchSnapshot(newContext(t), "/v", "one"))
	l.model, l.client = first, connect(t, l.c.NBD("v"))
	l.change(50)
	command(t, l.c, "export", "v", "--keep", "three", "--since", "two", "-o", l.file("three"))
	l.holds("v@three")
	command(t, l.c, "import", "copy", l.file("three"))
	l.holds("copy@three")
}

// An import is killed while it compares the volume with its base. It leaves the snapshot that it
// has taken for the comparison.
func TestAnImportThatWasKilledEarlyIsDoneAgain(t *testing.T) {
	t.Parallel()
	l := newExportLab(t)
	l.change(100)
	command(t, l.c, "export", "v", "--keep", "one", "-o", l.file("one"))
	command(t, l.c, "import", "copy", l.file("one"))
	command(t, l.c, "snapshot", "create", "copy", "--description", "taken by import, to compare")
	l.change(100)
	command(t, l.c, "export", "v", "--keep", "two", "--since", "one", "-o", l.file("two"))
	command(t, l.c, "import", "copy", l.file("two"))
	l.holds("copy@two")
	if list := command(t, l.c, "snapshot", "list", "copy", "--json"); strings.Contains(list, "to compare") {
		t.Error(list)
	}
}

// Nobody can open a volume with an unfinished import, whatever interrupted it. The same command
// continues the import.
func TestABrokenImportIsClosedUntilItHasGoneOn(t *testing.T) {
	t.Parallel()
	l := newExportLab(t)
	l.change(400)
	command(t, l.c, "export", "v", "--keep", "one", "-o", l.file("one"))
	l.change(100)
	command(t, l.c, "export", "v", "--keep", "two", "-o", l.file("all"))
	command(t, l.c, "export", "v@two", "--since", "one", "-o", l.file("two"))
	command(t, l.c, "import", "based", l.file("one"))
	for volume, name := range map[string]string{"copy": "all", "based": "two"} {
		whole, err := os.ReadFile(l.file(name))
		must(t, err)
		half := whole[:len(whole)/2]
		if out := l.refused(half, 6, "import", volume); !strings.Contains(out, "is incomplete") {
			t.Error(out)
		}
		l.closed(volume)
		l.killed(half, volume)
		l.closed(volume)
		half = bytes.Clone(whole)
		half[len(half)*3/4] ^= 1
		l.refused(half, 6, "import", volume)
		l.closed(volume)
		other, err := os.ReadFile(l.file("one"))
		must(t, err)
		l.refused(other, 5, "import", volume)
		command(t, l.c, "import", volume, l.file(name))
		l.holds(volume)
		l.holds(volume + "@two")
		if l.importOf(volume) != nil {
			t.Errorf("%s is still being imported", volume)
		}
	}
}

// closed checks that nobody can use a volume.
func (l *exportLab) closed(volume string) {
	l.t.Helper()
	if client, err := nbd.Connect(l.c.NBD(volume)); err == nil {
		_ = client.Close()
		l.t.Errorf("%s is open to clients", volume)
	}
	l.refused(nil, 5, "snapshot", "create", volume)
	if i := l.importOf(volume); i == nil || i.Upto == 0 {
		l.t.Errorf("%s: %+v", volume, i)
	}
}

// killed starts an import, and kills it while it waits for more data.
func (l *exportLab) killed(half []byte, volume string) {
	l.t.Helper()
	cmd := l.command("import", volume)
	in, err := cmd.StdinPipe()
	must(l.t, err)
	must(l.t, cmd.Start())
	if _, err := io.Copy(in, bytes.NewReader(half)); err != nil {
		l.t.Fatal(err)
	}
	must(l.t, cmd.Process.Kill())
	_ = cmd.Wait()
}

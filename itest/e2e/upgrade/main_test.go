//go:build e2e

package upgrade

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"pstorage/itest/harness/cluster"
)

// today is the program under test, built once.
var today string

var remake = flag.Bool("make", false, "write testdata again, with the release's own program")

func TestMain(m *testing.M) { os.Exit(cluster.WithProgram(&today, m.Run)) }

// release is a released version of the program.
type release struct {
	commit string
	build  func() (program string, err error)
}

var (
	first = newRelease("7c165fe", "./cli")
	// second adds files, ploop disks, certificates, high availability and console accounts.
	second = newRelease("44deb5a", ".")
	// third adds backups and mirrors. It is the last that mistakes equal checksums for equal data.
	third = newRelease("7bc310bb", ".")
	// fourth adds packs and the trash. It is the last whose block tables have no protection.
	fourth = newRelease("f3a2cf9a", ".")
	// fifth protects its block tables, and has targets that span hosts.
	fifth = newRelease("f9c439c3", ".")
)

// hasPacks reports whether a release has packs. Those releases also tell equal checksums from equal
// data, so their replicas need no comparison after an upgrade.
func (r *release) hasPacks() bool { return r == fourth || r == fifth }

func newRelease(commit, main string) *release {
	return &release{commit, sync.OnceValues(func() (string, error) { return build(commit, main) })}
}

// eachRelease runs a subtest for each release.
func eachRelease(t *testing.T, test func(*testing.T, *release)) {
	for _, r := range []*release{first, second, third, fourth, fifth} {
		t.Run(r.commit, func(t *testing.T) { test(t, r) })
	}
}

// program returns the path of the release's program. A clone without history has no source to build
// it from, and the test is skipped.
func (r *release) program(t *testing.T) string {
	t.Helper()
	if out, err := exec.Command("git", "-C", repository, "cat-file", "-e", r.commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("the source of %s is not in this clone: %v: %s", r.commit, err, out)
	}
	path, err := r.build()
	if err != nil {
		t.Fatalf("build %s: %v", r.commit, err)
	}
	return path
}

// testdata returns the absolute path of a file that the release wrote.
func (r *release) testdata(name string) string {
	return filepath.Join(repository, "itest/e2e/upgrade/testdata", r.commit, name)
}

// repository is the absolute path of the source tree, since tests change the current directory.
var repository, _ = filepath.Abs("../../..")

func build(commit, main string) (string, error) {
	dir := filepath.Join(filepath.Dir(today), commit)
	program := filepath.Join(dir, "pstorage")
	script := fmt.Sprintf("mkdir -p %[1]q/source && git -C %[2]q archive %[3]s | tar -x -C %[1]q/source && cd %[1]q/source && "+
		"GOGC=400 go build -trimpath -ldflags=-w -o %[4]q %[5]s",
		dir, repository, commit, program, main)
	out, err := exec.Command("sh", "-c", script).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, strings.TrimSpace(string(out)))
	}
	return program, os.RemoveAll(filepath.Join(dir, "source"))
}

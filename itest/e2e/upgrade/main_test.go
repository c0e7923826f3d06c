//go:build e2e

package upgrade

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/releases"
)

// today is the program under test, built once.
var today string

var remake = flag.Bool("make", false, "write testdata again, with the release's own program")

// work has a directory for each release, with its source and its program.
var work string

func TestMain(m *testing.M) {
	os.Exit(cluster.WithProgram(&today, func() int {
		var err error
		if work, err = os.MkdirTemp("", "releases"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(work)
		return m.Run()
	}))
}

// release is a released version of the program.
type release struct {
	version, commit string
	checkOut        func() (source string, err error)
	build           func() (program string, err error)
}

var (
	first = newRelease("0.1", "./cli")
	// second adds files, ploop disks, certificates, high availability and console accounts.
	second = newRelease("0.2", ".")
	// third adds backups and mirrors. It is the last that mistakes equal checksums for equal data.
	third = newRelease("0.3", ".")
	// fourth adds packs and the trash. It is the last whose block tables have no protection.
	fourth = newRelease("0.4", ".")
	// fifth protects its block tables, and has targets that span hosts.
	fifth = newRelease("0.5", ".")
	// sixth adds NVMe/TCP. It is the last whose replicas cannot catch up in place.
	sixth = newRelease("0.6", ".")

	// previous is the only release whose programs can run beside today's.
	previous = sixth
	tooOld   = fifth
)

// hasPacks reports whether a release has packs. Those releases also tell equal checksums from equal
// data, so their replicas need no comparison after an upgrade.
func (r *release) hasPacks() bool { return r == fourth || r == fifth || r == sixth }

func newRelease(version, main string) *release {
	r := &release{version: version, commit: releases.Commits[version]}
	r.checkOut = sync.OnceValues(func() (string, error) {
		source := filepath.Join(work, r.commit, "source")
		return source, releases.CheckOut(repository, version, source)
	})
	r.build = sync.OnceValues(func() (string, error) { return build(filepath.Join(work, r.commit), main) })
	return r
}

// eachRelease runs a subtest for each release.
func eachRelease(t *testing.T, test func(*testing.T, *release)) {
	for _, r := range []*release{first, second, third, fourth, fifth, sixth} {
		t.Run(r.commit, func(t *testing.T) { test(t, r) })
	}
}

// source returns the directory with the release's source. In a clone without history, it skips the
// test.
func (r *release) source(t *testing.T) string {
	t.Helper()
	source, err := r.checkOut()
	if errors.Is(err, releases.ErrNoHistory) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	return source
}

// program returns the path of the release's program.
func (r *release) program(t *testing.T) string {
	t.Helper()
	r.source(t)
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

// build compiles the source in a release's directory.
func build(dir, main string) (string, error) {
	program := filepath.Join(dir, "pstorage")
	command := exec.Command("go", "build", "-buildvcs=false", "-trimpath", "-ldflags=-w", "-o", program, main)
	command.Dir, command.Env = filepath.Join(dir, "source"), append(os.Environ(), "GOGC=400")
	if out, err := command.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, strings.TrimSpace(string(out)))
	}
	return program, nil
}

package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"pstorage/itest/harness/scratch"
)

// WithProgram stores the path of the program, runs the tests, and returns their exit code. It
// builds the program and points TMPDIR at a file system with enough free space, unless itest/runner
// has done both for all packages.
func WithProgram(path *string, run func() int) int {
	if *path = os.Getenv("PSTORAGE_TEST_PROGRAM"); *path != "" {
		return run()
	}
	dir, err := os.MkdirTemp("", "pstorage-itest-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	*path = filepath.Join(dir, "pstorage")
	build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-w", "-o", *path, "pstorage") // DWARF doubles the time to link
	build.Stderr = os.Stderr
	if err := build.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "build:", err)
		return 1
	}
	tmp, err := scratch.New(false)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(tmp)
	if err := errors.Join(os.Setenv("TMPDIR", tmp), os.Unsetenv("GOTMPDIR")); err != nil { // t.TempDir prefers GOTMPDIR
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return run()
}

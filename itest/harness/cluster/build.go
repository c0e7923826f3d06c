package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// WithProgram stores the path of the program, runs the tests, and returns their exit code. It
// builds the program in a temporary directory, unless itest/runner has built it for all packages.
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
	return run()
}

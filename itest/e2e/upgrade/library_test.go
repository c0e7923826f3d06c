//go:build e2e

package upgrade

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pstorage/itest/harness/releases"
)

// The packages that docs/reference/library.md promises to other programs.
var library = []string{"admin", "admin/attr", "admin/views", "backup", "backup/stream", "blockstore", "blockstore/block",
	"meta/client", "meta/metapb"}

// Programs that use the library of the previous release still compile.
func TestTheLibraryIsCompatibleWithTheRelease(t *testing.T) {
	apidiff, exports, source := buildAPIDiff(t), t.TempDir(), previous.source(t)
	before, now := filepath.Join(exports, "previous"), filepath.Join(exports, "today")
	changes := map[string][]string{}
	for _, pkg := range library {
		output(t, source, apidiff, "-w", before, "./"+pkg)
		output(t, repository, apidiff, "-w", now, "./"+pkg)
		for line := range strings.Lines(output(t, source, apidiff, "-incompatible", before, now)) {
			changes[pkg] = append(changes[pkg], strings.TrimSpace(strings.TrimPrefix(line, "- ")))
		}
	}
	for _, d := range releases.Differences(previous.version) {
		if d.Test != releases.API {
			continue
		}
		if !d.Sometimes && !slices.ContainsFunc(changes[d.Package], d.Symptom.MatchString) {
			t.Errorf("%s has no change like %s. Remove the entry from %s.", d.Package, d.Symptom, releases.List)
		}
		changes[d.Package] = slices.DeleteFunc(changes[d.Package], d.Symptom.MatchString)
	}
	for pkg, lines := range changes {
		for _, line := range lines {
			t.Errorf("%s: %s", pkg, line)
		}
	}
}

// buildAPIDiff returns the path of apidiff. The tool has its own module, which keeps its
// dependencies out of the product.
func buildAPIDiff(t *testing.T) string {
	return output(t, filepath.Join(repository, "itest/apidiff"), "go", "tool", "-n", "apidiff")
}

// output runs a program in a directory, and returns its standard output.
func output(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	command := exec.CommandContext(t.Context(), program, args...)
	command.Dir, command.Stderr = dir, &stderr
	out, err := command.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

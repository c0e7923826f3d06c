//go:build e2e

package upgrade

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/itest/harness/releases"
	"pstorage/meta/jobs/worker" // programs of 0.3 import this path
)

// The packages that docs/reference/library.md promises to other programs.
var (
	dataLibrary = []string{"backup", "backup/stream", "blockstore", "blockstore/block", "meta/client"}
	library     = slices.Concat(dataLibrary, []string{"admin", "admin/attr", "admin/views", "meta/metapb"})
)

// apidiff does not follow this alias.
var _ func(*admin.Client) worker.Handler = (*admin.Client).MirrorHandler

// Programs that use the library of the release still compile.
func TestTheLibraryIsCompatibleWithTheRelease(t *testing.T) {
	apidiff, exports := buildAPIDiff(t), t.TempDir()
	export := func(t *testing.T, source, pkg, name string) string {
		file := filepath.Join(exports, name+"-"+strings.ReplaceAll(pkg, "/", "-"))
		output(t, source, apidiff, "-w", file, "./"+pkg)
		return file
	}
	current := map[string]string{}
	for _, pkg := range library {
		current[pkg] = export(t, repository, pkg, "today")
	}
	eachRelease(t, func(t *testing.T, r *release) {
		source, changes := r.source(t), map[string][]string{}
		for _, pkg := range r.library() {
			report := output(t, source, apidiff, "-incompatible", export(t, source, pkg, r.commit), current[pkg])
			for line := range strings.Lines(report) {
				changes[pkg] = append(changes[pkg], strings.TrimSpace(strings.TrimPrefix(line, "- ")))
			}
		}
		for _, d := range releases.Differences(r.version) {
			if d.Test == releases.API && !d.Sometimes && !slices.ContainsFunc(changes[d.Package], d.Symptom.MatchString) {
				t.Errorf("%s has no change like %s. Remove the entry from %s.", d.Package, d.Symptom, releases.List)
			} else if d.Test == releases.API {
				changes[d.Package] = slices.DeleteFunc(changes[d.Package], d.Symptom.MatchString)
			}
		}
		for pkg, lines := range changes {
			for _, line := range lines {
				t.Errorf("%s: %s", pkg, line)
			}
		}
	})
}

// library returns the packages that the release promised.
func (r *release) library() []string {
	if r == first || r == second {
		return dataLibrary
	}
	return library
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

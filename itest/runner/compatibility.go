package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pstorage/itest/harness/releases"
)

// testsOf returns the stage that runs end-to-end tests of a release, unchanged, against today's
// binary.
func testsOf(version, name string, packages func(string) bool) stage {
	source := filepath.Join(cacheDir, "releases", version)
	return stage{name: name, version: version, packages: packages, flags: e2eFlags, product: &shippedBuild,
		build: build{name: version, source: source, shipped: true}}
}

// checkOut creates the source of the stage's release. Its tests find their tools in today's cache.
func (s stage) checkOut() error {
	if err := os.RemoveAll(s.build.source); err != nil {
		return err
	}
	if err := releases.CheckOut(".", s.version, s.build.source); err != nil {
		return err
	}
	// A test requires each metric of the binary to be in the manual, which ships with the binary.
	// Another compares the alerts on that page with the release's own rules.
	const metrics = "docs/reference/metrics.md"
	today, errToday := os.ReadFile(metrics)
	page, err := os.ReadFile(filepath.Join(s.build.source, metrics))
	if err := errors.Join(err, errToday); err != nil {
		return err
	}
	for line := range strings.Lines(string(today)) {
		if !strings.Contains(line, "`Pstorage") {
			page = append(page, line...)
		}
	}
	return errors.Join(os.WriteFile(filepath.Join(s.build.source, metrics), page, 0o644), os.Symlink("../..", filepath.Join(s.build.source, cacheDir)))
}

// installing returns the variable with which "make install" in a release's source compiles nothing,
// and installs the given program. The tests of the recipes would otherwise test the release itself.
func installing(program string) string { return "MAKEFLAGS=GO=true PROGRAM=" + program }

// checkNames returns an error if a difference names a test that the release does not have.
func checkNames(differences []releases.Difference, packages []testPackage) (err error) {
	for _, d := range differences {
		name, _, _ := strings.Cut(d.Test, "/")
		if d.Test != releases.API && !slices.ContainsFunc(packages, func(p testPackage) bool {
			return p.dir == d.Package && slices.Contains(p.tests, name)
		}) {
			err = errors.Join(err, fmt.Errorf("%s: version %s has no %s in %s", releases.List, d.Version, name, d.Package))
		}
	}
	return err
}

// allow counts the tests of a package as skipped if they have failed as listed, and as failed if
// they are listed but have passed.
func (r result) allow(dir string, differences []releases.Difference) {
	for _, d := range differences {
		name, _, _ := strings.Cut(d.Test, "/")
		o := r.find(d.Test)
		if o == nil { // a subtest may not exist
			o = r.find(name)
		}
		switch {
		case d.Package != dir || o == nil:
		case o.verdict == passed && !d.Sometimes:
			o.verdict, o.output = failed, []string{fmt.Sprintf("    %s does not fail. Remove its entry from %s.\n", d.Test, releases.List)}
		case o.verdict == failed && o.name == d.Test && d.Symptom.MatchString(strings.Join(o.output, "")):
			r.excuse(o, "a listed difference: "+d.Reason)
		}
	}
}

// excuse counts a failed test as skipped, and likewise its parent if no other subtest has failed.
func (r result) excuse(o *outcome, reason string) {
	o.verdict, o.output = skipped, []string{reason}
	var parent *outcome
	for _, other := range r.outcomes { // parents start first, so the last one is the nearest
		if strings.HasPrefix(o.name, other.name+"/") {
			parent = other
		}
	}
	if parent != nil && !slices.ContainsFunc(r.outcomes, func(other *outcome) bool {
		return other.verdict == failed && strings.HasPrefix(other.name, parent.name+"/")
	}) {
		r.excuse(parent, "a subtest has a listed difference")
	}
}

func (r result) find(name string) *outcome {
	if i := slices.IndexFunc(r.outcomes, func(o *outcome) bool { return o.name == name }); i >= 0 {
		return r.outcomes[i]
	}
	return nil
}

package main

import (
	_ "embed"
	"os"
	"regexp"
	"slices"
	"strings"

	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/releases"
)

//go:embed release-tests.txt
var releaseList string

// A releaseTest is a test or subtest that is too slow for CI.
type releaseTest struct {
	dir, name string
	// representative is the test that CI runs in its place, as NAME or DIRECTORY:NAME, or itself.
	representative string
}

// itself is the representative of a test that stays in the short tier, at a smaller size.
const itself = "short"

func parseReleaseTests(list string) (tests []releaseTest) {
	var dir string
	for line := range strings.Lines(list) {
		line, _, _ = strings.Cut(line, "#")
		switch fields := strings.Fields(line); {
		case len(fields) == 0:
		case !strings.HasPrefix(fields[0], "Test"):
			dir = fields[0]
		default:
			tests = append(tests, releaseTest{dir, fields[0], strings.Join(fields[1:], " ")})
		}
	}
	return tests
}

// narrow leaves those tests in a job that the stage has to run, and reports whether any remain.
func (r *runner) narrow(s stage, j job) (job, bool) {
	if s.version != "" { // releaseList names only today's tests
		for _, d := range releases.Differences(s.version) {
			if d.Hangs() && d.Package == j.dir {
				j.skip = append(j.skip, d.Test)
			}
		}
		return j, true
	}
	var slow []string
	for _, t := range parseReleaseTests(releaseList) {
		if s.slow || t.representative == itself && s.short {
			continue
		}
		if t.dir == j.dir && (j.only == "" || strings.HasPrefix(t.name+"/", j.only+"/")) {
			slow = append(slow, t.name)
		}
	}
	if s.release {
		j.run = slow
		return j, len(slow) > 0
	}
	j.skip = slow
	if r.rest {
		for _, earlier := range s.follows {
			log, _ := os.ReadFile(j.logFile(earlier)) // without one, all tests run
			j.skip = append(j.skip, completed(string(log))...)
		}
	}
	return j, slices.ContainsFunc(j.tests, func(t test) bool {
		return (j.only == "" || j.only == t.name) && !slices.Contains(j.skip, t.name)
	})
}

// completed returns the tests of a log that have passed with all of their subtests, at full size.
func completed(log string) (names []string) {
	partial := map[string]bool{}
	for _, o := range parseOutput(log, nil) {
		if o.name == o.topLevel() {
			names = append(names, o.name)
		}
		if o.verdict != passed || strings.Contains(strings.Join(o.output, ""), effort.ScaledDown) {
			partial[o.topLevel()] = true
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return partial[name] })
}

// pattern returns the value of -test.run or -test.skip that matches the named tests and subtests.
func pattern(names []string) string {
	var alternatives []string
	for _, name := range names {
		alternatives = append(alternatives, "^"+strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^")+"$")
	}
	return strings.Join(alternatives, "|")
}

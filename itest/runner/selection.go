package main

import (
	_ "embed"
	"regexp"
	"slices"
	"strings"

	"pstorage/itest/harness/releases"
)

//go:embed ci-tests.txt
var ciList string

// A selection has the names of tests and subtests, by their package.
type selection map[string][]string

func listedForCI(*runner) (selection, error) { return parseSelection(ciList), nil }

func parseSelection(list string) selection {
	tests := selection{}
	var dir string
	for line := range strings.Lines(list) {
		line, _, _ = strings.Cut(line, "#")
		name := strings.TrimSpace(line)
		if strings.HasPrefix(name, "Test") {
			tests[dir] = append(tests[dir], name)
		} else if name != "" {
			dir = name
		}
	}
	return tests
}

// narrow leaves those tests in a job that the stage has to run, and reports whether any remain.
// A nil selection has all tests. done lists those that an earlier run has passed.
func (s stage) narrow(j job, selected selection, done []string) (job, bool) {
	wanted := j.tests
	if selected != nil {
		wanted = selected[j.dir]
	}
	if j.only != "" {
		wanted = slices.DeleteFunc(slices.Clone(wanted), func(name string) bool { return topLevel(name) != j.only })
	}
	if selected != nil || j.only != "" {
		j.run = wanted
	}
	j.skip = slices.Concat(done, s.omitted(j))
	return j, slices.ContainsFunc(wanted, func(name string) bool { return !slices.Contains(j.skip, topLevel(name)) })
}

// omitted returns the tests of a job that never run in this stage.
func (s stage) omitted(j job) (names []string) {
	for _, name := range j.tests {
		if s.omits != nil && s.omits(name) {
			names = append(names, name)
		}
	}
	for _, d := range releases.Differences(s.version) {
		if d.Hangs() && d.Package == j.dir {
			names = append(names, d.Test)
		}
	}
	return names
}

// completed returns the tests of a log whose last run has passed with all of its subtests.
func completed(log string) (names []string) {
	for _, o := range parseOutput(log, nil) {
		test := topLevel(o.name)
		if o.verdict != passed {
			names = slices.DeleteFunc(names, func(name string) bool { return name == test })
		} else if o.name == test {
			names = append(names, test)
		}
	}
	return names
}

// topLevel returns the name of the function of a test or subtest.
func topLevel(name string) string {
	function, _, _ := strings.Cut(name, "/")
	return function
}

// pattern returns the value of -test.run or -test.skip that matches the named tests and subtests.
func pattern(names []string) string {
	var alternatives []string
	for _, name := range names {
		alternatives = append(alternatives, "^"+strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^")+"$")
	}
	return strings.Join(alternatives, "|")
}

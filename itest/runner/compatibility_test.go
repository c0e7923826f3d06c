package main

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"pstorage/itest/harness/releases"
)

func fails(name string, inner ...string) string {
	return strings.TrimSuffix(passes(name, "0s", inner...), "PASS: "+name+" (0s)\n") + "FAIL: " + name + " (0s)\n"
}

func listed(dir, name string) []releases.Difference {
	return []releases.Difference{{Package: dir, Test: name, Symptom: regexp.MustCompile("exit 5")}}
}

func TestOnlyAListedFailureIsAllowed(t *testing.T) {
	for name, c := range map[string]struct {
		log, dir, test string
		want           counts
	}{
		"as listed":       {fails("TestA", "exit 5\n"), "p", "TestA", counts{skipped: 1}},
		"another symptom": {fails("TestA", "exit 1\n"), "p", "TestA", counts{failed: 1}},
		"another package": {fails("TestA", "exit 5\n"), "q", "TestA", counts{failed: 1}},
		"stale":           {passes("TestA", "0s") + fails("TestB"), "p", "TestA", counts{failed: 2}},
		"stale subtest":   {passes("TestA", "0s") + fails("TestB"), "p", "TestA/x", counts{failed: 2}},
		"subtest":         {fails("TestA", fails("TestA/x/y", "exit 5\n"), passes("TestA/z", "0s")), "p", "TestA/x/y", counts{passed: 1, skipped: 2}},
		"and its sibling": {fails("TestA", fails("TestA/x", "exit 5\n"), fails("TestA/z", "exit 5\n")), "p", "TestA/x", counts{failed: 2, skipped: 1}},
	} {
		r := result{outcomes: parseOutput(c.log, errors.New("exit status 1"))}
		if r.allow("p", listed(c.dir, c.test)); r.counts() != c.want {
			t.Errorf("%s: got %v, want %v", name, r.counts(), c.want)
		}
	}
}

func TestADifferenceMustNameATestOfItsRelease(t *testing.T) {
	packages := []testPackage{{dir: "p", tests: []string{"TestA"}}}
	for entry, valid := range map[[2]string]bool{{"p", "TestA/x"}: true, {"q", releases.API}: true, {"p", "TestB"}: false, {"q", "TestA"}: false} {
		if err := checkNames(listed(entry[0], entry[1]), packages); (err == nil) != valid {
			t.Errorf("%v: %v", entry, err)
		}
	}
}

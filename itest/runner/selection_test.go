package main

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
)

// passes returns the output of a test that passes, with its messages and subtests.
func passes(name, elapsed string, inner ...string) string {
	return "\x16=== RUN   " + name + "\n" + strings.Join(inner, "") + "\x16--- PASS: " + name + " (" + elapsed + ")\n"
}

func TestOnlyTestsThatPassedAtFullSizeAreNotRepeated(t *testing.T) {
	scaled := "    a_test.go:1: " + effort.ScaledDown + "\n"
	log := passes("TestWhole", "0s", passes("TestWhole/a", "0s")) +
		passes("TestScaled", "0s", scaled) +
		passes("TestScaledPart", "0s", passes("TestScaledPart/a", "0s", scaled)) +
		passes("TestSkippedPart", "0s", "\x16=== RUN   TestSkippedPart/a\n\x16--- SKIP: TestSkippedPart/a (0s)\n") +
		"\x16=== RUN   TestFailed\n\x16--- FAIL: TestFailed (0s)\n\x16=== RUN   TestCrashed\n"
	if got, want := completed(log), []string{"TestWhole"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestPatternsMatchWholeNames(t *testing.T) {
	if got, want := pattern([]string{"TestA", "TestB/0.4"}), `^TestA$|^TestB$/^0\.4$`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestEachReleaseTestExistsAndHasARepresentativeInCI(t *testing.T) {
	tests := parseReleaseTests(releaseList)
	exists := func(dir, name string) bool {
		files, _ := filepath.Glob(filepath.Join("../..", dir, "*_test.go"))
		name, _, _ = strings.Cut(name, "/")
		return slices.ContainsFunc(files, func(file string) bool {
			source, _ := os.ReadFile(file)
			return strings.Contains(string(source), "\nfunc "+name+"(")
		})
	}
	for _, moved := range tests {
		if moved.representative == itself && exists(moved.dir, moved.name) {
			continue
		}
		dir, name, elsewhere := strings.Cut(moved.representative, ":")
		if !elsewhere {
			dir, name = moved.dir, cmp.Or(dir, "its representative")
		}
		inCI := !slices.ContainsFunc(tests, func(o releaseTest) bool { return o.dir == dir && strings.HasPrefix(name+"/", o.name+"/") })
		if !exists(moved.dir, moved.name) || !exists(dir, name) || !inCI {
			t.Errorf("%s: %s or %s does not exist, or CI runs neither", moved.dir, moved.name, name)
		}
	}
}

func TestAReleaseTestRunsOnlyInTheReleaseTier(t *testing.T) {
	for _, moved := range parseReleaseTests(releaseList) {
		name, _, _ := strings.Cut(moved.name, "/")
		var ranIn []string
		for _, s := range slices.Concat(tiers["unit"], tiers["sim"], tiers["e2e"], tiers["release"]) {
			for _, j := range s.jobs([]testPackage{{dir: moved.dir, tests: []test{{name: name}}}}) {
				if j, some := new(runner).narrow(s, j); some && s.version == "" && !slices.Contains(j.skip, moved.name) {
					ranIn = append(ranIn, s.name)
				}
			}
		}
		if len(ranIn) != 1 || !strings.HasPrefix(ranIn[0], "release-") {
			t.Errorf("%s %s runs in %v", moved.dir, moved.name, ranIn)
		}
	}
}

func TestTheSlowestTestsAndAnExceededBudgetAreReported(t *testing.T) {
	log := passes("TestA", "2.50s") + passes("TestB", "0.00s", passes("TestB/x", "2.00s"), passes("TestB/y", "1.00s"))
	times := timings{}
	times.add("dir", result{outcomes: parseOutput(log, nil)})
	for elapsed, over := range map[time.Duration]bool{time.Minute: false, time.Hour: true} {
		var out strings.Builder
		times.print(&out, stage{name: "unit", budget: time.Minute}, elapsed)
		if got := out.String(); !strings.Contains(got, "3.0s  dir TestB\n     2.5s  dir TestA\n") || strings.Contains(got, "OVER BUDGET") != over {
			t.Errorf("after %v, it printed:\n%s", elapsed, got)
		}
	}
}

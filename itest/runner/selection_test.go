package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// passes returns the output of a test that passes, with its messages and subtests.
func passes(name, elapsed string, inner ...string) string {
	return "\x16=== RUN   " + name + "\n" + strings.Join(inner, "") + "\x16--- PASS: " + name + " (" + elapsed + ")\n"
}

func TestAResumedRunRepeatsWhatHasNotPassed(t *testing.T) {
	first := passes("TestWhole", "0s", passes("TestWhole/a", "0s")) +
		passes("TestSkippedPart", "0s", "\x16=== RUN   TestSkippedPart/a\n\x16--- SKIP: TestSkippedPart/a (0s)\n") +
		fails("TestFixed", fails("TestFixed/a")) + fails("TestFailed") + "\x16=== RUN   TestCrashed\n"
	second := passes("TestFixed", "0s", passes("TestFixed/a", "0s")) + fails("TestFailed")
	done := completed(first + second)
	if want := []string{"TestWhole", "TestFixed"}; !slices.Equal(done, want) {
		t.Fatalf("got %v, want %v", done, want)
	}
	for test, repeated := range map[string]bool{"TestWhole": false, "TestCrashed": true, "TestNew": true} {
		j := job{testPackage: testPackage{tests: []string{"TestFixed", test}}}
		if _, some := (stage{}).narrow(j, nil, done); some != repeated {
			t.Errorf("%s is repeated: %v", test, some)
		}
	}
}

func TestPatternsMatchWholeNames(t *testing.T) {
	if got, want := pattern([]string{"TestA", "TestB/0.4"}), `^TestA$|^TestB$/^0\.4$`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestEachListedTestRunsInOneStageOfCI(t *testing.T) {
	listed := parseSelection(ciList)
	for dir, names := range listed {
		p := testPackage{dir: dir}
		files, _ := filepath.Glob(filepath.Join("../..", dir, "*_test.go"))
		for _, file := range files {
			source, _ := os.ReadFile(file)
			p.tests = append(p.tests, testsIn(string(source))...)
		}
		runs := map[string]int{}
		for _, s := range ci {
			for _, j := range s.jobs([]testPackage{p}) {
				j, _ := s.narrow(j, listed, nil)
				for _, name := range j.run {
					if s.selection != nil && !slices.Contains(j.skip, name) {
						runs[name]++
					}
				}
			}
		}
		for _, name := range names {
			if !slices.Contains(p.tests, topLevel(name)) || runs[name] != 1 {
				t.Errorf("%s: %s does not exist, or runs %d times", dir, name, runs[name])
			}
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

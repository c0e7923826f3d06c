package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestOutputIsCountedAndFailuresAreShown(t *testing.T) {
	const (
		pass = "^=== RUN   TestA\n    a_test.go:1: noise\n^--- PASS: TestA (0.00s)\n^=== NAME  \n"
		fail = "^=== CONT  TestB\nwrong\n^--- FAIL: TestB (0.00s)\n"
		skip = "^=== RUN   TestS\n    s_test.go:1: %s\n^--- SKIP: TestS (0.00s)\n"
	)
	exit := errors.New("exit status 1")
	for name, c := range map[string]struct {
		output string
		exit   error
		want   counts
		shown  string
	}{
		"success":      {pass + "^PASS\n", nil, counts{1, 0, 0}, "ok   title"},
		"interleaved":  {"^=== RUN   TestB\n^=== PAUSE TestB\n" + pass + fail, exit, counts{1, 1, 0}, "TestB\nwrong"},
		"repeated":     {"^=== RUN   TestB\n" + fail + "^=== RUN   TestB\n^--- PASS: TestB (0.00s)\n", exit, counts{1, 1, 0}, "TestB\nwrong"},
		"crash":        {pass + "^=== RUN   TestB\nnoise\npanic: test timed out\n", exit, counts{1, 1, 0}, "panic: test timed out"},
		"failed exit":  {pass + "^PASS\nFound 1 data race(s)\n", exit, counts{1, 1, 0}, "data race"},
		"no output":    {"", exit, counts{0, 1, 0}, "exit status 1"},
		"missing tool": {fmt.Sprintf(skip, "needs root and fio: fio is not installed"), nil, counts{0, 1, 0}, "fio is not installed"},
		"host limit":   {fmt.Sprintf(skip, "mounting needs root:\n        details"), nil, counts{0, 0, 1}, "needs root: details"},
	} {
		t.Run(name, func(t *testing.T) {
			r := result{outcomes: parseOutput(strings.ReplaceAll(c.output, "^", "\x16"), c.exit)}
			r.failAvoidableSkips()
			if got := r.counts(); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
			var out strings.Builder
			r.print(&out, "title", true)
			if got := out.String(); !strings.Contains(got, c.shown) || strings.Contains(got, "noise") {
				t.Errorf("printed %q, want %q and no noise", got, c.shown)
			}
		})
	}
}

func TestTheLongTierRunsEachTestInFullExactlyOnce(t *testing.T) {
	for _, dir := range []string{"", "new", "itest/new", "itest/simple", "itest/sim/new", "itest/model/new",
		"itest/e2e", "itest/e2e/new", "itest/e2e/upgrade", "itest/harness/new"} {
		var stages []string
		for _, s := range tiers()["all"] {
			runsTodaysTestsInFull := !s.short && s.version == "" && !strings.HasPrefix(s.name, "arm64")
			if runsTodaysTestsInFull && len(s.jobs([]testPackage{{dir: dir, tests: []string{"TestNew"}}})) > 0 {
				stages = append(stages, s.name)
			}
		}
		if len(stages) != 1 {
			t.Errorf("package %q is in the stages %v, want one", dir, stages)
		}
	}
}

func TestEachUnitPackageIsInOneShortStage(t *testing.T) {
	for _, dir := range []string{"", "new", "admin/api", "cs", "cs/new", "meta", "meta/fsm", "itest/lint", "itest/new"} {
		var stages []string
		for _, s := range slices.Concat(short, other) {
			if s.packages(dir) {
				stages = append(stages, s.name)
			}
		}
		if len(stages) != 1 {
			t.Errorf("package %q is in the stages %v, want one", dir, stages)
		}
	}
}

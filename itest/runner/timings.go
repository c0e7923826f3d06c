package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

// slowestShown is the number of tests that a stage lists with their times.
const slowestShown = 8

// timings has the time of each test function of a stage, by its directory and name.
type timings map[string]time.Duration

// add records the tests of a job. The time that package testing reports for a test does not include
// its parallel subtests.
func (t timings) add(dir string, r result) {
	subtests := map[string]time.Duration{}
	for _, o := range r.outcomes {
		key := dir + " " + topLevel(o.name)
		if strings.Count(o.name, "/") == 1 {
			subtests[key] += o.elapsed
		}
		t[key] = max(t[key], o.elapsed, subtests[key])
	}
}

// print lists the slowest tests. An exceeded budget is no failure, because it depends on the
// machine.
func (t timings) print(w io.Writer, s stage, elapsed time.Duration) {
	slowest := slices.SortedFunc(maps.Keys(t), func(a, b string) int { return cmp.Or(cmp.Compare(t[b], t[a]), cmp.Compare(a, b)) })
	fmt.Fprintf(w, "== %s: the slowest tests\n", s.name)
	for _, name := range slowest[:min(len(slowest), slowestShown)] {
		fmt.Fprintf(w, "%8.1fs  %s\n", t[name].Seconds(), name)
	}
	if s.budget > 0 && elapsed > s.budget {
		fmt.Fprintf(w, "== %s: OVER BUDGET: the tests took %v instead of %v. Speed them up, or leave some to the long tier.\n",
			s.name, elapsed.Round(time.Second), s.budget)
	}
}

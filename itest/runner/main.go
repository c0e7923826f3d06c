// Command runner runs tiers of tests, shows their progress, and counts the results. Run it through
// make, which sets the build flags.
//
//	runner [-keep-going] [-strict] [-resume] [-base BRANCH] [-packages REGEXP] TIER...
//
// # DESIGN
//
// A tier is a list of stages (tiers.go). Stages run one after another, and each compiles all of its
// test programs before it starts one. So tests in real time never share the machine with a compiler
// or a simulation. Results are never cached, and a failed test is never repeated.
//
// A stage can be narrowed to the tests of ci-tests.txt (selection.go), or to those that a branch
// has changed (changed.go). A resumed run leaves out the tests that the logs show as passed. Each
// stage reports its slowest tests, and whether it has exceeded its budget.
//
// Some stages run the tests of the previous release against today's binary (compatibility.go).
//
// The test programs stay in .cache/tests, so that unchanged ones are not linked again. Their output
// is in .cache/logs.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// cacheDir is relative to the root of the module.
const cacheDir = ".cache"

// runner holds the options and the totals of one invocation.
type runner struct {
	keepGoing bool
	strict    bool
	resume    bool
	base      string
	packages  regexp.Regexp
	total     counts
}

func main() {
	var r runner
	flag.BoolVar(&r.keepGoing, "keep-going", false, "continue after a stage has failed")
	flag.BoolVar(&r.strict, "strict", false, "fail tests that are skipped, unless the host's kernel or privileges are the reason")
	flag.BoolVar(&r.resume, "resume", false, "leave out the tests that have passed since the last run without this flag")
	flag.StringVar(&r.base, "base", "main", "compare with this `branch` to find the changed tests")
	flag.TextVar(&r.packages, "packages", regexp.MustCompile(""), "test only the packages that match this `regexp`")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := r.run(ctx, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (r *runner) run(ctx context.Context, names []string) error {
	stages, err := stagesOf(names)
	if err != nil {
		return err
	}
	if err := r.forgetResults(stages); err != nil {
		return err
	}
	start := time.Now()
	var failures []error
	for _, s := range stages {
		if err := r.runStage(ctx, s); err != nil {
			failures = append(failures, fmt.Errorf("stage %s: %w", s.name, err))
			if !r.keepGoing || ctx.Err() != nil {
				break
			}
		}
	}
	fmt.Printf("\n%v in %v\n", r.total, since(start))
	if len(failures) == 0 && r.total == (counts{}) && !r.resume {
		return errors.New("no test matches")
	}
	return errors.Join(failures...)
}

// forgetResults deletes the logs of all stages at once, so that a later run cannot resume from an
// old log of a stage that this run has not reached.
func (r *runner) forgetResults(stages []stage) (err error) {
	if r.resume {
		return nil
	}
	for _, s := range stages {
		err = errors.Join(err, os.RemoveAll(logDir(s.name)))
	}
	return err
}

func stagesOf(names []string) (stages []stage, _ error) {
	all := tiers()
	for _, name := range names {
		if all[name] == nil {
			return nil, fmt.Errorf("unknown tier %q; choose from %s", name, strings.Join(slices.Sorted(maps.Keys(all)), ", "))
		}
		stages = append(stages, all[name]...)
	}
	return stages, nil
}

func since(start time.Time) time.Duration { return time.Since(start).Round(100 * time.Millisecond) }

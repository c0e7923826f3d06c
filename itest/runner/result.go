package main

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"
)

// The verdicts, as package testing prints them.
const (
	passed  = "PASS"
	failed  = "FAIL"
	skipped = "SKIP"
)

// maxExcerpt is the number of lines shown of a failure, which may include the logs of daemons.
const maxExcerpt = 60

// outcome is how a test or a subtest ended.
type outcome struct {
	name    string
	verdict string // empty: the program ended first
	output  []string
	elapsed time.Duration
}

// result is how a job ended.
type result struct {
	outcomes []*outcome
	elapsed  time.Duration
}

// frame matches the lines with which -test.v=test2json names the test that the next lines are from.
var frame = regexp.MustCompile(`\x16(?:=== (?:RUN|CONT|NAME)|\s*--- (PASS|FAIL|SKIP):) *(\S*)(?: \(([\d.]+s)\))?`)

// crash matches the beginning of the runtime's last words.
var crash = regexp.MustCompile(`(?m)^(panic|fatal error): `)

// parseOutput reads the output of a test program. A crash, or a failed exit that no test explains,
// counts as a failed test.
func parseOutput(output string, exit error) (outcomes []*outcome) {
	program := &outcome{name: fmt.Sprintf("the test program (%v)", exit), verdict: failed}
	byName, current := map[string]*outcome{"": program}, program
	for line := range strings.Lines(output) {
		match := frame.FindStringSubmatch(line)
		if match == nil {
			if !strings.HasPrefix(line, "\x16") {
				current.output = append(current.output, line)
			}
			continue
		}
		verdict, name := match[1], match[2]
		current = byName[name]
		if current == nil || strings.HasPrefix(line, "\x16=== RUN") { // a repeated test has an outcome for each run
			current = &outcome{name: name}
			byName[name], outcomes = current, append(outcomes, current)
		}
		if verdict != "" {
			current.verdict = verdict
			current.elapsed, _ = time.ParseDuration(match[3]) // it only ranks the tests
			current = program
		}
	}
	if exit == nil {
		return outcomes
	}
	if at := crash.FindStringIndex(output); at != nil {
		program.output = slices.Collect(strings.Lines(output[at[0]:]))
	} else if slices.ContainsFunc(outcomes, func(o *outcome) bool { return o.verdict == failed }) {
		return outcomes
	}
	return append(outcomes, program)
}

// skipReason returns the last message of a skipped test.
func (o *outcome) skipReason() string {
	const continuation = "        "
	first := max(len(o.output)-1, 0)
	for first > 0 && strings.HasPrefix(o.output[first], continuation) {
		first--
	}
	return strings.Join(strings.Fields(strings.Join(o.output[first:], "")), " ")
}

// hostLimit matches the reasons for a skip that installing a tool cannot remove.
var hostLimit = regexp.MustCompile(`needs? root|not permitted|not supported|unknown filesystem type|needs? Linux \d|` +
	`loop devices|/dev/fuse|io_uring|netlink|loopback alone|is on no disk|not in this clone`)

// missingTool overrides hostLimit, since some reasons list everything that a test needs.
var missingTool = regexp.MustCompile(`not installed|executable file not found`)

// failAvoidableSkips fails the tests that were skipped for a reason other than a host limit.
func (r result) failAvoidableSkips() {
	for _, o := range r.outcomes {
		if o.verdict != skipped {
			continue
		}
		if reason := o.skipReason(); missingTool.MatchString(reason) || !hostLimit.MatchString(reason) {
			o.verdict = failed
			o.output = append(o.output, "    A strict run must not skip this test. Add what it needs to itest/install-tools.\n")
		}
	}
}

// print writes one line, followed by the beginning of each failure.
func (r result) print(w io.Writer, title string, showSkips bool) {
	status := "ok"
	if r.counts().failed > 0 {
		status = failed
	}
	fmt.Fprintf(w, "%-4s %s (%v)\n", status, title, r.elapsed)
	for _, o := range r.outcomes {
		switch {
		case o.verdict == failed:
			fmt.Fprintf(w, "--- FAIL: %s\n", o.name)
			for _, line := range o.output[:min(len(o.output), maxExcerpt)] {
				fmt.Fprintf(w, "%.400s\n", strings.TrimSuffix(line, "\n"))
			}
		case o.verdict == skipped && showSkips:
			fmt.Fprintf(w, "--- SKIP: %s: %s\n", o.name, o.skipReason())
		}
	}
}

// counts are numbers of tests, including subtests.
type counts struct{ passed, failed, skipped int }

func (r result) counts() counts {
	n := map[string]int{}
	for _, o := range r.outcomes {
		n[o.verdict]++
	}
	return counts{n[passed], n[failed], n[skipped]}
}

func (c *counts) add(other counts) {
	c.passed += other.passed
	c.failed += other.failed
	c.skipped += other.skipped
}

func (c counts) String() string {
	return fmt.Sprintf("%d passed, %d failed, %d skipped", c.passed, c.failed, c.skipped)
}

// Package recipe reads the manual's steps for a cluster of three hosts, so that tests can follow
// them as they are written.
package recipe

import (
	"fmt"
	"os"
	"regexp"
	"strings"
)

const section = "## Three hosts\n"

// Step is a block of lines that the reader copies, and the host that they are for.
type Step struct{ Where, Lines string }

var (
	// step matches a paragraph that begins with the host in bold, and the indented lines after it.
	step = regexp.MustCompile(`(?s)\n\*\*On ([^*]+)\*\*.*?\n\n((?:    [^\n]*\n)+)`)
	// asking matches a step that is one command, which asks for the cluster's password. Lines pasted
	// after it would be taken for the password.
	asking = regexp.MustCompile(`^ *(pstorage [^\n]*( -p| auth-node))\n$`)
)

// Read returns the steps on a page.
func Read(page string) (steps []Step, err error) {
	text, err := os.ReadFile(page)
	if err != nil {
		return nil, err
	}
	_, rest, found := strings.Cut(string(text), section)
	if !found {
		return nil, fmt.Errorf("%s has no section %s", page, section)
	}
	rest, _, _ = strings.Cut(rest, "\n## ")
	for _, m := range step.FindAllStringSubmatch(rest, -1) {
		steps = append(steps, Step{m[1], m[2]})
	}
	return steps, nil
}

// Address returns the address of host i, which counts from 0.
func Address(i int) string { return fmt.Sprintf("10.30.100.%d", 101+i) }

// IsFor reports whether the step is done on host i.
func (s Step) IsFor(i int) bool {
	return s.Where == Address(i) || s.Where == "each host" || s.Where == "any host" && i == 1
}

// Answered returns the lines of a step. One that asks for the password gets a terminal, where the
// password is typed twice.
func (s Step) Answered() string {
	if m := asking.FindStringSubmatch(s.Lines); m != nil {
		return `printf 'correct horse\ncorrect horse\n' | script -qec "` + m[1] + `" /dev/null`
	}
	return s.Lines
}

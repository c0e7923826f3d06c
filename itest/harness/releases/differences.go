package releases

import (
	_ "embed"
	"fmt"
	"regexp"
	"strings"
)

// List is the path of the list of differences, for messages.
const List = "itest/harness/releases/differences.txt"

// API takes the place of a test's name in a difference that apidiff reports.
const API = "API"

//go:embed differences.txt
var list string

// A Difference is one way in which today's version deliberately fails a check of a release.
type Difference struct {
	Version string
	Package string         // its directory in the release
	Test    string         // a test or subtest of the release, or API
	Symptom *regexp.Regexp // matches the test's output, or a line of apidiff
	Reason  string
	// Sometimes is set if the difference need not occur, as when it depends on the machine.
	Sometimes bool
}

// Hangs reports whether the test never ends, and so must not be run.
func (d Difference) Hangs() bool { return d.Symptom.String() == "HANGS" }

// Differences returns the listed differences from a version.
func Differences(version string) (found []Difference) {
	all, err := parse(list)
	if err != nil {
		panic(err) // the list is part of the program
	}
	for _, d := range all {
		if d.Version == version {
			found = append(found, d)
		}
	}
	return found
}

var entry = regexp.MustCompile(`^ +(\S+) +(\S+) +(\S+) +(\S.*)$`)

func parse(text string) (all []Difference, _ error) {
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		var reason []string
		for line := range strings.SplitSeq(paragraph, "\n") {
			if !strings.HasPrefix(line, " ") {
				reason = append(reason, line)
				continue
			}
			fields := entry.FindStringSubmatch(line)
			if fields == nil || reason == nil {
				return nil, fmt.Errorf("%s: %q needs four columns, and a reason above it", List, line)
			}
			symptom, err := regexp.Compile(fields[4])
			if err != nil {
				return nil, fmt.Errorf("%s: %w", List, err)
			}
			test, sometimes := strings.CutSuffix(fields[3], "?")
			for version := range strings.SplitSeq(fields[1], ",") {
				if Commits[version] == "" {
					return nil, fmt.Errorf("%s: %q is not a released version", List, version)
				}
				all = append(all, Difference{version, fields[2], test, symptom, strings.Join(reason, " "), sometimes})
			}
		}
	}
	return all, nil
}

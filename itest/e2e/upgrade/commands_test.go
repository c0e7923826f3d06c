//go:build e2e

package upgrade

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Scripts written for the previous release find its commands and flags.
func TestCommandsAndFlagsOfTheReleaseAreThere(t *testing.T) {
	helps := map[string]string{}
	for _, line := range golden(t, previous.testdata("commands.txt"), func() []string { return surfaceOf(t, previous) }) {
		command, flag, _ := strings.Cut(" "+line, " -")
		if _, known := helps[command]; !known {
			out, _ := exec.Command(today, append(strings.Fields(command), "--help")...).Output() // no help is reported below
			helps[command] = string(out)
		}
		if !accepts(helps[command], strings.Fields(command), flag) {
			t.Errorf("pstorage %s is not there any more", line)
		}
	}
}

// accepts reports whether a help text is that of the command, possibly under an alias, and lists
// the flag, which is given without its first hyphen. An unknown command shows its parent's help.
func accepts(help string, command []string, flag string) bool {
	if flag != "" {
		return regexp.MustCompile(`(?m)^ +(-\w, )?-` + flag + `(,| |$)`).MatchString(help)
	}
	return regexp.MustCompile(`(?m)^(Usage|Aliases):\n  .*\b` + command[len(command)-1] + `(,| |$)`).MatchString(help)
}

// golden returns the lines of a file in testdata. With -make it first writes them.
func golden(t *testing.T, path string, lines func() []string) []string {
	t.Helper()
	if *remake {
		if err := os.WriteFile(path, []byte(strings.Join(lines(), "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

var (
	subcommand = regexp.MustCompile(`^  ([a-z][a-z-]+) +[A-Z]`)
	// The commands are grouped under several headings.
	otherSection = regexp.MustCompile(`(?i)^(usage|aliases|examples|.*topics):$|[^:]$|^$`)
	flagLine     = regexp.MustCompile(`^ {2,6}(?:(-\w), )?(--[a-z0-9-]+)`)
)

// surfaceOf lists every command with its flags, from the help of a release.
func surfaceOf(t *testing.T, r *release) (lines []string) {
	t.Helper()
	program := r.program(t)
	var walk func(command []string)
	walk = func(command []string) {
		args := append(slices.Clone(command), "--help")
		if command == nil { // the short help lists only the everyday commands
			args = []string{"help", "--all"}
		}
		out, err := exec.Command(program, args...).Output()
		if err != nil {
			t.Fatalf("%s --help: %v", strings.Join(command, " "), err)
		}
		_, usage, _ := strings.Cut(string(out), "Usage:\n")
		section := ""
		for line := range strings.Lines(usage) {
			if !strings.HasPrefix(line, " ") {
				section = strings.TrimSpace(line)
			}
			if found := subcommand.FindStringSubmatch(line); found != nil && !otherSection.MatchString(section) &&
				found[1] != "help" && found[1] != "completion" {
				next := append(slices.Clone(command), found[1])
				lines = append(lines, strings.Join(next, " "))
				walk(next)
			}
			if found := flagLine.FindStringSubmatch(line); found != nil && strings.HasSuffix(strings.ToLower(section), "flags:") {
				for _, spelling := range found[1:] {
					if spelling != "" {
						lines = append(lines, strings.TrimSpace(strings.Join(command, " ")+" "+spelling))
					}
				}
			}
		}
	}
	walk(nil)
	return lines
}

package manual

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// Width is the maximum length of a line of help.
const Width = 100

func fits(line string) bool { return utf8.RuneCountInString(line) <= Width }

// fill appends words to a prefix, and breaks lines between words. Continuation lines begin with
// indent, and a broken line ends with mark.
func fill(prefix, text, indent, mark string) string {
	var out strings.Builder
	line := prefix
	for i, word := range strings.Fields(text) {
		switch {
		case i == 0:
			line += word
		case fits(line + " " + word + mark):
			line += " " + word
		default:
			out.WriteString(line + mark + "\n")
			line = indent + word
		}
	}
	return out.String() + line
}

// hanging matches the start of a line under whose end its continuation is aligned: the first
// column of a table, the marker of a list item, or plain indentation.
var hanging = regexp.MustCompile(`^ +\S+(?: \S+){0,3}  +|^ *(?:\d+\.|-) |^ +`)

// wrapLine breaks a line that is too long, with a hanging indent.
func wrapLine(line string) string {
	if fits(line) {
		return line
	}
	prefix := hanging.FindString(line)
	return fill(prefix, line[len(prefix):], strings.Repeat(" ", len(prefix)), "")
}

// wrap fits a description to Width. Adjacent lines of prose are refilled together if one of them
// is too long. Tables and lists keep their line breaks.
func wrap(text string) string {
	var out, prose []string
	tooLong := false
	flush := func() {
		if tooLong {
			prose = []string{fill("", strings.Join(prose, " "), "", "")}
		}
		out, prose, tooLong = append(out, prose...), nil, false
	}
	for line := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n") {
		if line != "" && !hanging.MatchString(line) {
			prose, tooLong = append(prose, line), tooLong || !fits(line)
			continue
		}
		flush()
		out = append(out, wrapLine(line))
	}
	flush()
	return strings.Join(out, "\n")
}

// wrapExamples fits shell commands to Width without changing their meaning. A trailing comment
// moves above its command, and a command continues after a backslash.
func wrapExamples(text string) string {
	var out []string
	for line := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n") {
		if command, comment, found := strings.Cut(line, "  # "); found && !fits(line) {
			out, line = append(out, fill("  # ", comment, "  # ", "")), strings.TrimRight(command, " ")
			if line == "" {
				continue
			}
		}
		if !fits(line) {
			line = fill("  ", line, "      ", ` \`)
		}
		out = append(out, line)
	}
	return strings.Join(out, "\n")
}

package discovery

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
)

// ErrValue: a file for a single value has several.
var ErrValue = errors.New("expected one value but found several (# starts a comment)")

// lines returns the lines of a text without comments. A comment begins with a # at the beginning of
// a word.
func lines(text string) (out []string) {
	for _, line := range strings.FieldsFunc(strings.TrimPrefix(text, "\ufeff"), func(c rune) bool { return c == '\n' || c == '\r' }) {
		for i, c := range line {
			if c == '#' && (i == 0 || isApart(rune(line[i-1]))) {
				line = line[:i]
				break
			}
		}
		if line = strings.TrimSpace(line); line != "" {
			out = append(out, line)
		}
	}
	return out
}

// isApart tells whether a character separates the entries of a list.
func isApart(c rune) bool { return c == ',' || c == ';' || unicode.IsSpace(c) }

// Entries returns the entries of a list, which are separated by commas, semicolons, spaces, tabs or
// lines, without comments.
func Entries(text string) (out []string) {
	for _, line := range lines(text) {
		line, _, _ = strings.Cut(line, "#") // a # cannot be part of an entry
		out = append(out, strings.FieldsFunc(line, isApart)...)
	}
	return out
}

// Value returns the only line of a text without comments; nothing if it has none.
func Value(text string) (string, error) {
	switch all := lines(text); len(all) {
	case 0:
		return "", nil
	case 1:
		return all[0], nil
	default:
		return "", fmt.Errorf("%w: %.100q, %.100q", ErrValue, all[0], all[1])
	}
}

// Package views has the results of administrative operations as plain structs, converted from the
// messages of the metadata servers.
//
// Their JSON is the stable format that scripts read. The command line and the web console make
// their text from nothing else. The golden files in cli/print/testdata hold both forms.
package views

import (
	"strings"
	"unicode"
)

// IsControl reports whether a character can command a terminal or reorder the text around it.
func IsControl(r rune) bool {
	return unicode.IsControl(r) || '\u202a' <= r && r <= '\u202e' || '\u2066' <= r && r <= '\u2069'
}

// Printable replaces what would break a line or command a terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if IsControl(r) {
			return ' '
		}
		return r
	}, s)
}

// Map converts each element of a list. The result is never nil, so JSON shows an empty list as [].
func Map[From, To any](list []From, convert func(From) To) []To {
	out := make([]To, len(list))
	for i, element := range list {
		out[i] = convert(element)
	}
	return out
}

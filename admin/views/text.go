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

// Package views has the results of administrative operations as plain structs, converted from the
// messages of the metadata servers.
//
// Their JSON is the stable format that scripts read. The command line and the web console make
// their text from nothing else. The golden files in cli/print/testdata hold both forms.
//
// A field NAME_unix has a twin NAME in RFC 3339. The fields replicas and snapshots mean different
// things in different views, so each has a twin with one meaning everywhere: replicas_norm,
// replicas_min, replicas_max, replica_count, snapshot_count, snapshot_bytes or snapshots_allowed.
package views

import (
	"strings"
	"time"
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

// Time converts seconds since 1970 to UTC. Zero means unknown and yields the zero time, which a
// field tagged omitzero leaves out of JSON.
func Time(unix int64) time.Time {
	if unix == 0 {
		return time.Time{}
	}
	return time.Unix(unix, 0).UTC()
}

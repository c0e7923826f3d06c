// Package english composes the parts of messages that depend on values: plurals, lists, durations
// and capitalization.
package english

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Number is the type of a count.
type Number interface {
	~int | ~int32 | ~int64 | ~uint | ~uint32 | ~uint64
}

// Count returns a number with its noun: "1 chunk", "2 chunks".
func Count[N Number](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %s", n, plural(noun))
}

func plural(noun string) string {
	if stem, found := strings.CutSuffix(noun, "ry"); found { // directory, entry
		return stem + "ries"
	}
	return noun + "s"
}

var alternatives = regexp.MustCompile(`\{([A-Za-z' ]*)\|([A-Za-z' ]*)\}`)

// Agree replaces each "{singular|plural}" in text with the form that agrees with n.
func Agree[N Number](n N, text string) string {
	if n == 1 {
		return alternatives.ReplaceAllString(text, "$1")
	}
	return alternatives.ReplaceAllString(text, "$2")
}

// maxNamed is the number of objects that Names lists before it abbreviates.
const maxNamed = 5

// Names names objects of one kind, of which there are total: "volumes a, b and 7 more".
func Names[N Number](kind string, objects []string, total N) string {
	named := objects[:min(len(objects), maxNamed)]
	if total > 1 {
		kind = plural(kind)
	}
	text := kind + " " + strings.Join(named, ", ")
	if total > N(len(named)) {
		text += fmt.Sprintf(" and %d more", total-N(len(named)))
	}
	return text
}

// Capital returns text with its first letter in upper case.
func Capital(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	if !unicode.IsLower(first) {
		return text
	}
	return string(unicode.ToUpper(first)) + text[size:]
}

// Sentence capitalizes text and ends it with a period. Empty text stays empty.
func Sentence(text string) string {
	if text == "" {
		return ""
	}
	return strings.TrimSuffix(Capital(text), ".") + "."
}

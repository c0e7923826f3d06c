package manual

import (
	"strings"
	"testing"
)

func TestDescriptionsKeepTheirStructureWhenWrapped(t *testing.T) {
	words := func(n int) string { return strings.TrimSpace(strings.Repeat("abcdefghi ", n)) }
	for text, want := range map[string]string{
		"Short\nlines stay.\n\n  a  b":   "Short\nlines stay.\n\n  a  b",
		words(11) + "\nend.\n\nNext.":    words(10) + "\nabcdefghi end.\n\nNext.",
		"  key   " + words(10) + "\n  x": "  key   " + words(9) + "\n        abcdefghi\n  x",
		"1. " + words(10) + "\n2. b":     "1. " + words(9) + "\n   abcdefghi\n2. b",
	} {
		if got := wrap(text); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
	got := wrapExamples("  " + words(11) + "    # why\n  short    # stays")
	if want := "  # why\n  " + words(9) + " \\\n      " + words(2) + "\n  short    # stays"; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestDescriptionsBecomeMarkdown(t *testing.T) {
	got := markdown("Use --all, \"rm -f\", a-b or <x>\nfor _a.\n\nCodes:\n  0  done\n\n1. One\n   more.\n2. Two.")
	if want := "Use `--all`, `rm -f`, a-b or \\<x> for \\_a.\n\nCodes:\n\n```text\n0  done\n```\n\n1. One more.\n\n2. Two."; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

package lint

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The manual's budget, in words as wc -w counts them.
const (
	maxGuideWords  = 1200
	maxManualWords = 81_000
)

// generatedPages do not count toward the budget.
var generatedPages = []string{"docs/reference/commands.md", "docs/reference/conditions.md", "docs/reference/events.md"}

func TestTheManualKeepsItsBudget(t *testing.T) {
	total, guides := 0, 0
	for _, name := range sourceFiles(t, ".md") {
		if !strings.HasPrefix(name, "docs/") || slices.Contains(generatedPages, name) {
			continue
		}
		words := len(strings.Fields(readPage(t, filepath.Join(moduleDir, name))))
		total += words
		if strings.HasPrefix(name, "docs/how-to/") {
			guides++
			if words > maxGuideWords {
				t.Errorf("%s has %d words, but a guide may have %d: shorten it, or split it by task", name, words, maxGuideWords)
			}
		}
	}
	if guides == 0 {
		t.Error("no guide is found in docs/how-to")
	}
	if total > maxManualWords {
		t.Errorf("the manual has %d words, but may have %d: remove what the help or another page already says", total, maxManualWords)
	}
}

package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// What the pages about the implementation refer to: tests, perhaps with a subtest, and files and
// folders by their whole path.
var (
	namedTest = regexp.MustCompile(`\b(Test[A-Z]\w+)(?:/(\w+))?`)
	namedPath = regexp.MustCompile("`((?:admin|backup|blockstore|cli|cs|docs|itest|meta|target)/[\\w/.]+)`")
)

// explaining returns the pages that refer to code: the map, the rules, and a page for each topic.
func explaining(t *testing.T) []string {
	pages, err := filepath.Glob(filepath.Join(moduleDir, "docs/internals/*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages in docs/internals: %v", err)
	}
	return append(pages, filepath.Join(moduleDir, "docs/ARCHITECTURE.md"))
}

func readPage(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestArchitectureNamesWhatExists(t *testing.T) {
	source, err := Read(moduleDir)
	if err != nil {
		t.Fatal(err)
	}
	tests := map[string]bool{}
	for _, f := range source.Functions {
		if _, name, _ := strings.Cut(f.Name, ": "); f.Test {
			tests[name] = true
		}
	}
	cases := readPage(t, filepath.Join(moduleDir, "blockstore/rules_test.go")) + readPage(t, filepath.Join(moduleDir, "meta/rules/rules.go"))
	for _, path := range explaining(t) {
		page, text := filepath.Base(path), readPage(t, path)
		for _, found := range namedTest.FindAllStringSubmatch(text, -1) {
			if !tests[found[1]] {
				t.Errorf("%s: there is no test %s", page, found[1])
			}
			if found[2] != "" && !strings.Contains(cases, `"`+found[2]+`"`) {
				t.Errorf("%s: %s has no case %s", page, found[1], found[2])
			}
		}
		for _, found := range namedPath.FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat(filepath.Join(moduleDir, found[1])); err != nil {
				t.Errorf("%s: there is no %s", page, found[1])
			}
		}
	}
}

func TestEachRuleNamesItsCodeAndTests(t *testing.T) {
	rules := strings.Split(readPage(t, filepath.Join(moduleDir, "docs/internals/rules.md")), "\n## ")[1:]
	if len(rules) < 12 {
		t.Errorf("only %d rules are found: each has a heading", len(rules))
	}
	for _, rule := range rules {
		name, text, _ := strings.Cut(rule, "\n")
		if !namedTest.MatchString(text) {
			t.Errorf("%s: no test is named", name)
		}
		if !namedPath.MatchString(text) {
			t.Errorf("%s: no code is named", name)
		}
	}
}

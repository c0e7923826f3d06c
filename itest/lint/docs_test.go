package lint

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// What the pages about the implementation refer to: tests, perhaps with a subtest, and files and
// folders by their whole path.
var (
	namedTest = regexp.MustCompile(`\b(Test[A-Z]\w+)(?:/(\w+))?`)
	namedPath = regexp.MustCompile("`((?:admin|backup|blockstore|cli|cs|docs|internal|itest|meta|target)/[\\w/.]+)`")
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

const (
	rulesPage = "docs/internals/rules.md"
	ruleTests = "itest/lint/testdata/rule-tests.txt"
)

func TestArchitectureNamesWhatExists(t *testing.T) {
	source, err := readModule()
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
	for _, path := range append(explaining(t), filepath.Join(moduleDir, ruleTests)) {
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

// testsOfRules returns the tests in the list ruleTests, by the heading of their rule.
func testsOfRules(t *testing.T) map[string][]string {
	tests, rule := map[string][]string{}, ""
	for line := range strings.SplitSeq(readPage(t, filepath.Join(moduleDir, ruleTests)), "\n") {
		name, dir, _ := strings.Cut(line, " ")
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			rule = strings.Trim(line, "[]")
		case name == "" || namedTest.FindString(name) != name:
			t.Errorf("%s: %q is neither a rule nor a test", ruleTests, line)
		default:
			tests[rule] = append(tests[rule], name)
			if _, err := os.Stat(filepath.Join(moduleDir, dir)); err != nil {
				t.Errorf("%s: there is no %s", ruleTests, dir)
			}
		}
	}
	return tests
}

func TestEachRuleNamesItsCodeAndTests(t *testing.T) {
	rules := strings.Split(readPage(t, filepath.Join(moduleDir, rulesPage)), "\n## ")[1:]
	if len(rules) < 12 {
		t.Errorf("only %d rules are found: each has a heading", len(rules))
	}
	tests := testsOfRules(t)
	for _, rule := range rules {
		name, text, _ := strings.Cut(rule, "\n")
		if len(tests[name]) == 0 {
			t.Errorf("%s: %s names no test", name, ruleTests)
		}
		delete(tests, name)
		if !namedPath.MatchString(text) {
			t.Errorf("%s: no code is named", name)
		}
	}
	for name := range tests {
		t.Errorf("%s: %s has no rule %q", ruleTests, rulesPage, name)
	}
}

// declaredRule matches the name of a rule that the simulator or a model can disable.
var declaredRule = regexp.MustCompile(`(?m)(?:define\(|^\t\w+: +\{)"([A-Z]\w+)"`)

func TestEachRuleOfTheCodeIsDocumented(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(moduleDir, "itest/model/*/*.go"))
	if err != nil {
		t.Fatal(err)
	}
	words := regexp.MustCompile(`\w+`).FindAllString(readPage(t, filepath.Join(moduleDir, rulesPage)), -1)
	declared := 0
	for _, file := range append(files, filepath.Join(moduleDir, "meta/rules/rules.go")) {
		for _, found := range declaredRule.FindAllStringSubmatch(readPage(t, file), -1) {
			if declared++; !slices.Contains(words, found[1]) {
				t.Errorf("%s lacks %s, which %s declares", rulesPage, found[1], file)
			}
		}
	}
	if declared < 200 {
		t.Errorf("only %d declarations of rules are found", declared)
	}
}

var (
	codeBlock    = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan     = regexp.MustCompile("`[^`]*`")
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)`)
	heading      = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	notInAnchor  = regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN _-]`)
	// mentionedPage matches the path of a manual page, unless it is part of a URL.
	mentionedPage = regexp.MustCompile(`(?:^|[^\w/.-])(?:\.\./)*(docs/[\w/-]+\.md)\b`)
)

// sourceFiles returns the files with one of the extensions, or all files. It omits build output and
// hidden files, and also works in a tree without git.
func sourceFiles(t *testing.T, extensions ...string) (names []string) {
	err := fs.WalkDir(os.DirFS(moduleDir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		ignored := notSource.MatchString(name)
		if ignored && entry.IsDir() {
			return fs.SkipDir
		}
		wanted := len(extensions) == 0 || slices.Contains(extensions, filepath.Ext(name))
		if wanted && !ignored && entry.Type().IsRegular() {
			names = append(names, name)
		}
		return nil
	})
	if err != nil || len(names) == 0 {
		t.Fatalf("cannot list the source files: %v", err)
	}
	return names
}

var notSource = regexp.MustCompile(`^(bin|pstorage|[.].+|.*[.](test|prof|state))$`)

// relativeLinks returns the targets of a page's inline links and images, except for URLs.
func relativeLinks(page string) (targets []string) {
	prose := codeSpan.ReplaceAllString(codeBlock.ReplaceAllString(page, ""), "")
	for _, found := range markdownLink.FindAllStringSubmatch(prose, -1) {
		if !strings.Contains(found[1], ":") {
			targets = append(targets, found[1])
		}
	}
	return targets
}

// anchors returns the anchors that GitHub generates for a page's headings.
func anchors(page string) map[string]bool {
	all := map[string]bool{}
	for _, found := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		base := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(found[1]), ""), " ", "-")
		anchor := base
		for n := 1; all[anchor]; n++ {
			anchor = fmt.Sprintf("%s-%d", base, n)
		}
		all[anchor] = true
	}
	return all
}

func TestRelativeLinksResolve(t *testing.T) {
	headings := map[string]map[string]bool{} // by page
	for _, name := range sourceFiles(t, ".md") {
		page := filepath.Join(moduleDir, name)
		for _, link := range relativeLinks(readPage(t, page)) {
			file, anchor, _ := strings.Cut(link, "#")
			target := page
			if file != "" {
				target = filepath.Join(filepath.Dir(page), file)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: link %s: the file does not exist", name, link)
			} else if anchor != "" && filepath.Ext(target) == ".md" {
				if headings[target] == nil {
					headings[target] = anchors(readPage(t, target))
				}
				if !headings[target][anchor] {
					t.Errorf("%s: link %s: the heading does not exist", name, link)
				}
			}
		}
	}
}

func TestMentionedPagesExist(t *testing.T) {
	for _, name := range sourceFiles(t) {
		text := readPage(t, filepath.Join(moduleDir, name))
		if !strings.Contains(text, "docs/") {
			continue
		}
		for _, found := range mentionedPage.FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat(filepath.Join(moduleDir, found[1])); err != nil {
				t.Errorf("%s: %s does not exist", name, found[1])
			}
		}
	}
}

func TestLinksAndAnchorsAreParsed(t *testing.T) {
	page := "# The `up` command: a [tour](a.md)\n## Notes\n## Notes\n```\n# comment [x](fenced.md)\n```\n" +
		"[two\nlines](b.md#c) ![image](d.png \"title\") `[x](span.md)` [site](https://example.com)\n"
	if got, want := relativeLinks(page), []string{"a.md", "b.md#c", "d.png"}; !slices.Equal(got, want) {
		t.Errorf("links are %q, want %q", got, want)
	}
	want := []string{"notes", "notes-1", "the-up-command-a-tour"}
	if got := slices.Sorted(maps.Keys(anchors(page))); !slices.Equal(got, want) {
		t.Errorf("anchors are %q, want %q", got, want)
	}
}

package lint

import (
	"go/scanner"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// The maximum number of columns of a line. A tab counts as one.
const (
	width     = 100 // prose, in comments and in docs
	codeWidth = 160
)

var (
	// proseComment matches comment lines, except for preformatted ones, such as code and drawn
	// formats.
	proseComment = regexp.MustCompile(`^\t*// +[^ \t]`)
	// fixedLine matches lines of a page that cannot be broken: tables, code and headings.
	fixedLine = regexp.MustCompile("^(\\||    |\t|#|```)")
	generated = regexp.MustCompile(`\.pb\.go$`)
)

func TestLinesAreWrapped(t *testing.T) {
	for _, name := range sourceFiles(t, ".go", ".md") {
		if generated.MatchString(name) {
			continue
		}
		text, page := readPage(t, filepath.Join(moduleDir, name)), filepath.Ext(name) == ".md"
		for number, line := range tooWide(text, page) {
			t.Errorf("%s:%d is wider than %d columns: %s", name, number, width, line)
		}
		if !page {
			for _, number := range wideCode(text) {
				t.Errorf("%s:%d is wider than %d columns", name, number, codeWidth)
			}
		}
	}
}

// wideCode returns the numbers of the lines of Go source that are too wide. Multi-line raw strings
// are exempt, because a line break would change their value.
func wideCode(source string) (numbers []int) {
	file, exempt := token.NewFileSet().AddFile("", -1, len(source)), map[int]bool{}
	var s scanner.Scanner
	s.Init(file, []byte(source), nil, 0)
	for pos, kind, text := s.Scan(); kind != token.EOF; pos, kind, text = s.Scan() {
		if breaks := strings.Count(text, "\n"); kind == token.STRING && breaks > 0 {
			for i := range breaks + 1 {
				exempt[file.Line(pos)+i] = true
			}
		}
	}
	for i, line := range strings.Split(source, "\n") {
		if utf8.RuneCountInString(line) > codeWidth && !exempt[i+1] {
			numbers = append(numbers, i+1)
		}
	}
	return numbers
}

// tooWide returns the lines of prose that are too wide, by their numbers.
func tooWide(text string, page bool) map[int]string {
	wide, code := map[int]string{}, false
	for i, line := range strings.Split(text, "\n") {
		if page && strings.HasPrefix(line, "```") {
			code = !code
		}
		prose := proseComment.MatchString(line)
		if page {
			prose = !code && !fixedLine.MatchString(line)
		}
		if prose && utf8.RuneCountInString(line) > width && strings.Contains(strings.TrimSpace(line[width/2:]), " ") {
			wide[i+1] = line
		}
	}
	return wide
}

func TestWideLinesAreFound(t *testing.T) {
	long := strings.Repeat("word ", 21)
	text := "// " + long + "\n//\tcode " + long + "\nx := 1 // " + long + "\n"
	if got := tooWide(text, false); len(got) != 1 || got[1] == "" {
		t.Errorf("of a file: %v", got)
	}
	text = long + "\n| " + long + "\n```\n" + long + "\n```\n"
	if got := tooWide(text, true); len(got) != 1 || got[1] == "" {
		t.Errorf("of a page: %v", got)
	}
	long = strings.Repeat("x", codeWidth)
	text = long + "\n" + long + "x\n`" + long + "\n" + long + "`\n`" + long + "`\n"
	if got := wideCode(text); !slices.Equal(got, []int{2, 5}) {
		t.Errorf("of code: %v", got)
	}
}

package lint

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"slices"
	"sort"
	"strings"
)

// Limits of size. Most code is far below them: the median function has 8 to 15 lines, nine in ten
// have fewer than 40, and files fewer than 300.
const (
	maxFileLines     = 500
	maxTestLines     = 800 // for files of tests
	maxFunctionLines = 100
	maxEntryLines    = 3 // of a case or a row in a flat switch or table
	maxMedianLines   = 15
	maxNinthLines    = 40
)

// Function is the place and length of a function.
type Function struct {
	Name  string
	Lines int
	Flat  int // the lines of its longest flat switch or table, which do not count toward the limit
	Test  bool
}

// Source is the result of reading the module's Go files, without generated ones.
type Source struct {
	Functions []Function
	Files     map[string]int     // lines
	Types     map[string]Methods // by "directory.Type"; tests do not count
	Habits    []string           // sentences about broken conventions
}

// Read parses all Go files below dir.
func Read(dir string) (*Source, error) {
	s := &Source{Files: map[string]int{}, Types: map[string]Methods{}}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (strings.HasPrefix(entry.Name(), ".") && path != dir || entry.Name() == "testdata"):
			return filepath.SkipDir
		case entry.IsDir() || !strings.HasSuffix(path, ".go"):
			return nil
		}
		return s.readFile(dir, path)
	})
	return s, err
}

func (s *Source) readFile(dir, path string) error {
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, path, nil, parser.ParseComments)
	if err != nil {
		return err
	}
	if ast.IsGenerated(file) {
		return nil
	}
	name, err := filepath.Rel(dir, path)
	if err != nil {
		return err
	}
	s.Files[name] = set.Position(file.End()).Line
	test := strings.HasSuffix(name, "_test.go")
	for _, declaration := range file.Decls {
		if f, ok := declaration.(*ast.FuncDecl); ok {
			s.Functions = append(s.Functions, Function{name + ": " + f.Name.Name, linesOf(set, f), flatLines(set, f), test})
			if f.Recv != nil && !test {
				s.countMethod(filepath.ToSlash(filepath.Dir(name)), f)
			}
		}
	}
	s.checkHabits(set, file, name, test)
	return nil
}

func linesOf(set *token.FileSet, node ast.Node) int {
	return set.Position(node.End()).Line - set.Position(node.Pos()).Line + 1
}

// flatLines returns the length of a function's longest flat switch or table. Splitting one of those
// makes it no easier to read.
func flatLines(set *token.FileSet, f *ast.FuncDecl) (longest int) {
	ast.Inspect(f, func(node ast.Node) bool {
		if isFlat(set, node) {
			longest = max(longest, linesOf(set, node))
		}
		return true
	})
	return longest
}

// isFlat reports whether a node is a switch or a composite literal whose entries are all short.
func isFlat(set *token.FileSet, node ast.Node) bool {
	switch n := node.(type) {
	case *ast.SwitchStmt:
		return allShort(set, n.Body.List)
	case *ast.TypeSwitchStmt:
		return allShort(set, n.Body.List)
	case *ast.CompositeLit:
		return allShort(set, n.Elts)
	}
	return false
}

func allShort[N ast.Node](set *token.FileSet, entries []N) bool {
	return !slices.ContainsFunc(entries, func(entry N) bool { return linesOf(set, entry) > maxEntryLines })
}

// checkHabits looks for code that ends the process from within a package, and for notes of
// unfinished work.
func (s *Source) checkHabits(set *token.FileSet, file *ast.File, name string, test bool) {
	complain := func(at token.Pos, what string) {
		s.Habits = append(s.Habits, fmt.Sprintf("%s:%d: %s", name, set.Position(at).Line, what))
	}
	ast.Inspect(file, func(node ast.Node) bool {
		call, ok := node.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		called := types.ExprString(call)
		exits := called == "os.Exit" || strings.HasPrefix(called, "log.Fatal")
		if exits && !test && file.Name.Name != "main" {
			complain(call.Pos(), "only a main function may end the process")
		}
		return true
	})
	for _, group := range file.Comments {
		for _, comment := range group.List {
			if strings.Contains(comment.Text, "TO"+"DO") || strings.Contains(comment.Text, "FIX"+"ME") {
				complain(comment.Pos(), "a note of work not done: do it, or open an issue")
			}
		}
	}
}

// Quantile returns the length that the given part of the functions does not exceed. Tests do not
// count.
func (s *Source) Quantile(part float64) int {
	var lengths []int
	for _, f := range s.Functions {
		if !f.Test {
			lengths = append(lengths, f.Lines)
		}
	}
	if len(lengths) == 0 {
		return 0
	}
	sort.Ints(lengths)
	return lengths[int(part*float64(len(lengths)-1))]
}

// Oversized returns a sentence for each file and function above the limits, sorted.
func (s *Source) Oversized() (wrong []string) {
	for name, lines := range s.Files {
		limit := maxFileLines
		if strings.HasSuffix(name, "_test.go") {
			limit = maxTestLines
		}
		if lines > limit {
			wrong = append(wrong, fmt.Sprintf("%s has %d lines; the limit is %d", name, lines, limit))
		}
	}
	for _, f := range s.Functions {
		if f.Lines-f.Flat > maxFunctionLines {
			wrong = append(wrong, fmt.Sprintf("%s has %d lines; the limit is %d", f.Name, f.Lines, maxFunctionLines))
		}
	}
	sort.Strings(wrong)
	return wrong
}

// Report describes sizes in a few lines.
func (s *Source) Report() string {
	longest := append([]Function(nil), s.Functions...)
	sort.Slice(longest, func(i, j int) bool { return longest[i].Lines > longest[j].Lines })
	lines, tests := 0, 0
	for name, n := range s.Files {
		if strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "itest/") {
			tests += n
		} else {
			lines += n
		}
	}
	report := fmt.Sprintf("%d files, %d lines of code, %d lines of tests; functions: median %d lines, nine in ten within %d\n",
		len(s.Files), lines, tests, s.Quantile(.5), s.Quantile(.9))
	for i := 0; i < len(longest) && i < 5; i++ {
		report += fmt.Sprintf("  %3d %s\n", longest[i].Lines, longest[i].Name)
	}
	return report
}

package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path"
	"strings"
)

// changedTests selects the tests whose functions differ from those where the branch left its base.
// Uncommitted changes count, and a test that has only moved within its package does not.
func changedTests(r *runner) (selection, error) {
	fork, err := git("merge-base", r.base, "HEAD")
	if err != nil {
		return nil, fmt.Errorf("%w; name the branch that yours began at with BASE=", err)
	}
	fork = strings.TrimSpace(fork)
	before, err := testsAt(fork)
	if err != nil {
		return nil, err
	}
	edited, err := git("diff", "--name-only", "--no-renames", "--diff-filter=d", fork, "--", "*_test.go")
	if err != nil {
		return nil, err
	}
	untracked, err := git("ls-files", "--others", "--exclude-standard", "*_test.go")
	if err != nil {
		return nil, err
	}
	tests := selection{}
	for file := range strings.FieldsSeq(edited + untracked) {
		source, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		now, err := testFunctions(file, string(source))
		if err != nil {
			return nil, err
		}
		for _, f := range now {
			if !before[f] {
				tests[f.dir] = append(tests[f.dir], f.name)
			}
		}
	}
	return tests, nil
}

// testsAt returns the tests that a commit has in the files which have changed since.
func testsAt(commit string) (map[testFunction]bool, error) {
	files, err := git("diff", "--name-only", "--no-renames", "--diff-filter=a", commit, "--", "*_test.go")
	if err != nil {
		return nil, err
	}
	tests := map[testFunction]bool{}
	for file := range strings.FieldsSeq(files) {
		source, err := git("show", commit+":"+file)
		if err != nil {
			return nil, err
		}
		functions, err := testFunctions(file, source)
		if err != nil {
			return nil, err
		}
		for _, f := range functions {
			tests[f] = true
		}
	}
	return tests, nil
}

type testFunction struct{ dir, name, text string }

func testFunctions(file, source string) (functions []testFunction, _ error) {
	set := token.NewFileSet()
	parsed, err := parser.ParseFile(set, file, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, declaration := range parsed.Decls {
		if f, ok := declaration.(*ast.FuncDecl); ok {
			text := source[set.Position(f.Pos()).Offset:set.Position(f.End()).Offset]
			for _, name := range testsIn(text) {
				functions = append(functions, testFunction{path.Dir(file), name, text})
			}
		}
	}
	return functions, nil
}

func git(args ...string) (string, error) {
	command := exec.Command("git", args...)
	command.Stderr = os.Stderr
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", strings.Join(args, " "), err)
	}
	return string(out), nil
}

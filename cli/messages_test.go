package cli_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"pstorage/cli"
	"pstorage/cli/cmd/ploop"
	"pstorage/cli/cmdutil"
	"pstorage/internal/catalog"
)

// operand stands for a part of a text that is computed.
const operand = "OPERAND"

var (
	// mention matches a command line: one that is quoted, begins a line, or follows a word or a sign
	// that introduces commands. Elsewhere, "pstorage" is the name of the product.
	mention = regexp.MustCompile("(?m)(?:^[ \t]*|[\"`(]|[:|;&$] |\\b(?:[Rr]un|[Ww]ith|[Ss]ee|sudo|by|there) )pstorage ((?:[^\"`\n,;()|&#<>.]|\\.\\S)+)")
	// literalWord matches a word that could be the name of a command, unlike a placeholder.
	literalWord = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
	flagWord    = regexp.MustCompile(`^(--[a-z][a-z0-9-]*|-[a-zA-Z]+)(=.*)?$`)
)

// noCommand matches what follows the name in sentences about the product, and in the labels from
// which keys and identifiers are derived.
var noCommand = regexp.MustCompile(`^(has|stores) |^(authority|fingerprint|key|reservation|target|volume) ?$`)

func TestEveryCommandThatAMessageNamesExists(t *testing.T) {
	root, found := commandTree(), 0
	check := func(where, text string) {
		for _, m := range mention.FindAllStringSubmatch(text, -1) {
			if noCommand.MatchString(m[1]) {
				continue
			}
			found++
			if err := parseMention(root, strings.Fields(m[1])); err != nil {
				t.Errorf("%s: pstorage %s: %v", where, m[1], err)
			}
		}
	}
	for _, row := range catalog.Rows() {
		check("the remedy of "+row.Code, row.Remedy)
	}
	eachText(t, check)
	if found < 500 {
		t.Errorf("only %d commands were found", found)
	}
}

func TestAMessageWithAWrongCommandIsNoticed(t *testing.T) {
	root := commandTree()
	for text, valid := range map[string]bool{
		`run "pstorage -c pcs1 disk replace 1027 DEVICE --lose-data" there`: true,
		`run "pstorage rm-cs -fy %d"`:                                       true,
		`run "pstorage disc replace"`:                                       false,
		`then run pstorage disk swap 1027`:                                  false,
		`see "pstorage disk replace --force"`:                               false,
		"Example:\n  pstorage -c pcs1 ls -Z":                                false,
	} {
		if err := parseMention(root, strings.Fields(mention.FindStringSubmatch(text)[1])); (err == nil) != valid {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func commandTree() *cobra.Command {
	root := cli.Root(&cmdutil.Env{})
	root.InitDefaultCompletionCmd()
	root.InitDefaultHelpCmd()
	root.InitDefaultVersionFlag()
	return root
}

func subcommand(c *cobra.Command, name string) *cobra.Command {
	for _, sub := range c.Commands() {
		if sub.Name() == name || sub.HasAlias(name) {
			return sub
		}
	}
	return nil
}

// parseMention checks the commands and flags of a command line. Arguments may be missing.
func parseMention(c *cobra.Command, words []string) error {
	hasArguments := false
	for i := 0; i < len(words); i++ {
		word := strings.Trim(words[i], "[].:'")
		switch sub := subcommand(c, word); {
		case word == "--":
			return nil
		case flagWord.MatchString(word):
			name, _, hasValue := strings.Cut(word, "=")
			flag, err := findFlag(c, name)
			if err != nil {
				return err
			}
			if flag.NoOptDefVal == "" && !hasValue {
				i++
			}
		case hasArguments || !c.HasSubCommands():
		case word == "ploop" && !c.HasParent(): // it passes its arguments to a tree of its own
			c = ploop.Tree()
		case sub != nil:
			c = sub
		case !literalWord.MatchString(word): // a placeholder, perhaps for a command
			return nil
		case !c.HasParent() || strings.Contains(c.Use, "COMMAND") || !strings.Contains(c.Use, " "):
			return fmt.Errorf("%s has no command %q", c.CommandPath(), word)
		default:
			hasArguments = true
		}
	}
	return nil
}

// findFlag returns a long flag, or the last of a group of short ones.
func findFlag(c *cobra.Command, name string) (flag *pflag.Flag, err error) {
	c.InitDefaultHelpFlag() // this also adds the inherited flags
	if long, isLong := strings.CutPrefix(name, "--"); isLong {
		flag = c.Flags().Lookup(long)
	} else {
		for _, letter := range name[1:] {
			if flag = c.Flags().ShorthandLookup(string(letter)); flag == nil || flag.NoOptDefVal == "" {
				break
			}
		}
	}
	if flag == nil {
		return nil, fmt.Errorf("%s has no flag %s", c.CommandPath(), name)
	}
	return flag, nil
}

// eachText visits the string literals in the product's files that mention its name. A concatenation
// is one text.
func eachText(t *testing.T, visit func(where, text string)) {
	files := token.NewFileSet()
	err := filepath.WalkDir("..", func(path string, entry fs.DirEntry, err error) error {
		switch name := filepath.Base(path); {
		case err != nil:
			return err
		case entry.IsDir() && path != ".." && (strings.HasSuffix(name, "test") || name == "testdata" || name[0] == '.'):
			return filepath.SkipDir
		case !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || strings.HasSuffix(name, ".pb.go"):
			return nil
		}
		source, err := os.ReadFile(path)
		if err != nil || !strings.Contains(string(source), "pstorage ") {
			return err
		}
		file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		joined := map[ast.Node]bool{}
		ast.Inspect(file, func(n ast.Node) bool {
			if e, isExpr := n.(ast.Expr); isExpr && !joined[e] {
				if text := textOf(e, joined); strings.Contains(text, "pstorage ") {
					visit(files.Position(e.Pos()).String(), text)
				}
			}
			return true
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// textOf returns the value of a string literal or a concatenation, and notes its parts.
func textOf(e ast.Expr, joined map[ast.Node]bool) string {
	joined[e] = true
	if sum, isBinary := e.(*ast.BinaryExpr); isBinary && sum.Op == token.ADD {
		return textOf(sum.X, joined) + textOf(sum.Y, joined)
	}
	if literal, isLiteral := e.(*ast.BasicLit); isLiteral && literal.Kind == token.STRING {
		text, _ := strconv.Unquote(literal.Value) // the parser has accepted it
		return text
	}
	return operand
}

package lint

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// sourceOf reads a module with one file, given its declarations.
func sourceOf(t *testing.T, name, declarations string) *Source {
	t.Helper()
	dir := t.TempDir()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("package p\n"+declarations), 0o644); err != nil {
		t.Fatal(err)
	}
	s, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestOnlyAFlatSwitchOrTableMayExceedTheFunctionLimit(t *testing.T) {
	many := func(text string) string { return strings.Repeat(text, maxFunctionLines) }
	flatSwitch := "switch x {\n" + many("case 1:\nreturn\n") + "}\n"
	for name, c := range map[string]struct {
		body      string
		oversized bool
	}{
		"a switch":          {flatSwitch, false},
		"a type switch":     {"switch x.(type) {\n" + many("case int:\nreturn\n") + "}\n", false},
		"a table":           {"_ = []row{\n" + many("{1, 2},\n") + "}\n", false},
		"statements":        {many("g()\n"), true},
		"a long case":       {"switch x {\ncase 1:\n" + many("g()\n") + "}\n", true},
		"a long row":        {"_ = []func(){\nfunc() {\n" + many("g()\n") + "},\n}\n", true},
		"a switch and more": {flatSwitch + many("g()\n"), true},
		"two switches":      {flatSwitch + flatSwitch, true},
	} {
		if wrong := sourceOf(t, "f.go", "func f() {\n"+c.body+"}\n").Oversized(); (len(wrong) > 0) != c.oversized {
			t.Errorf("%s: %q", name, wrong)
		}
	}
}

func TestATypeThatGrowsIsSeen(t *testing.T) {
	txn, client := ceilings["meta/fsm.txn"].methods, ceilings["admin.Client"].methods
	for _, c := range []struct {
		file, method string
		count        int
		overgrown    bool
	}{
		{"meta/fsm/f.go", "(tx *txn) m", txn, false},
		{"meta/fsm/f.go", "(tx *txn) m", txn + 1, true},
		{"meta/fsm/f.go", "(txn) M", txn + 1, true},
		{"meta/fsm/f_test.go", "(tx *txn) m", txn + 1, false},
		{"admin/f.go", "(c *Client) M", client + 1, false},
		{"admin/f.go", "(c *Client) m", client + 1, true},
		{"p/f.go", "(l *list[T]) m", maxMethods, false},
		{"p/f.go", "(l *list[T]) m", maxMethods + 1, true},
	} {
		var text strings.Builder
		for i := range c.count {
			fmt.Fprintf(&text, "func %s%d() {}\n", c.method, i)
		}
		if wrong := sourceOf(t, c.file, text.String()).Overgrown(); (len(wrong) > 0) != c.overgrown {
			t.Errorf("%+v: %q", c, wrong)
		}
	}
}

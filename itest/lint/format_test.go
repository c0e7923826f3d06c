package lint

import (
	"go/format"
	"path/filepath"
	"strings"
	"testing"
)

func TestSourceIsFormatted(t *testing.T) {
	for _, name := range sourceFiles(t, ".go") {
		if generated.MatchString(name) {
			continue
		}
		source := readPage(t, filepath.Join(moduleDir, name))
		if formatted, err := format.Source([]byte(source)); err != nil {
			t.Errorf("%s: %v", name, err)
		} else if string(formatted) != source {
			t.Errorf("%s is not formatted; run gofmt -w on it", name)
		}
	}
}

func TestEndToEndTestsHaveTheirBuildTag(t *testing.T) {
	const tag = "//go:build e2e"
	for _, name := range sourceFiles(t, ".go") {
		endToEnd := strings.HasPrefix(name, "itest/e2e/") && strings.HasSuffix(name, "_test.go")
		if endToEnd && !strings.HasPrefix(readPage(t, filepath.Join(moduleDir, name)), tag) {
			t.Errorf("%s must begin with %q", name, tag)
		}
	}
}

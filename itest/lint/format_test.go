package lint

import (
	"go/format"
	"path/filepath"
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

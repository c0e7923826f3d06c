package attach

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
)

func TestDirtyPagesAreLimitedUnlessTheAdministratorHasSetALimit(t *testing.T) {
	type attributes = map[string]string
	for name, c := range map[string]struct{ before, want attributes }{
		"Linux 6.12": {attributes{"max_ratio": "100\n", "strict_limit": "0"}, attributes{"max_ratio": "10", "strict_limit": "1"}},
		"Linux 6.1":  {attributes{"max_ratio": "100\n"}, attributes{"max_ratio": "10"}},
		"customized": {attributes{"max_ratio": "40", "strict_limit": "0"}, attributes{"max_ratio": "40", "strict_limit": "0"}},
	} {
		h := &Host{Sysfs: t.TempDir()}
		directory := filepath.Join(h.Sysfs, "nbd3", "bdi")
		if err := os.MkdirAll(directory, 0o755); err != nil {
			t.Fatal(err)
		}
		for file, value := range c.before {
			if err := os.WriteFile(filepath.Join(directory, file), []byte(value), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		err, got := h.limitDirtyPages(3), attributes{}
		for _, file := range []string{"max_ratio", "strict_limit"} {
			if value := h.attribute(3, "bdi/"+file); len(value) > 0 {
				got[file] = value[0]
			}
		}
		if err != nil || !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, %v; want %v", name, got, err, c.want)
		}
	}
}

package systemd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestADaemonPullsInOnlyItsOwnDiskAndRequiresNone(t *testing.T) {
	dir := t.TempDir()
	if err := GenerateDisks(dir, map[string][]string{"/a": {ChunkServer("/a/cs"), MetadataServer}, "/ssd": nil}); err != nil {
		t.Fatal(err)
	}
	const both = "pstorage-disk@a.service pstorage-disk@ssd.service\n"
	for unit, want := range map[string]string{
		"multi-user.target": "Wants=" + both, "pstorage-csd@.service": "After=" + both,
		"pstorage-csd@a-cs.service": "Wants=pstorage-disk@a.service\n", MetadataServer: "Wants=pstorage-disk@a.service\nAfter=" + both,
	} {
		files, _ := filepath.Glob(filepath.Join(dir, unit+".d/*"))
		var got string
		for _, file := range files {
			text, _ := os.ReadFile(file)
			_, lines, _ := strings.Cut(string(text), "[Unit]\n")
			got += lines
		}
		if got != want {
			t.Errorf("%s has %q, want %q", unit, got, want)
		}
	}
}

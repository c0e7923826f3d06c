package host

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pstorage/meta/discovery"
)

func TestAnAddressIsAddedToAListInUTF16(t *testing.T) {
	path := filepath.Join(t.TempDir(), "bs.list")
	if err := os.WriteFile(path, []byte("\xff\xfea\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := AppendLine(path, "b")
	if text, _ := os.ReadFile(path); err != nil || !slices.Equal(discovery.Entries(string(text)), []string{"a", "b"}) {
		t.Errorf("%q, %v", text, err)
	}
}

package cli

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pstorage/meta/discovery"
)

func TestPasswordFilesAreReadAsEditorsSaveThem(t *testing.T) {
	const utf16 = "\xff\xfep\x00w\x00\r\x00\n\x00"
	for saved, want := range map[string]passwords{
		"pw\n": {"pw"}, " p w\r\n": {" p w"}, "pw \t\n": {"pw", "pw \t"}, "\ufeffpw \r\n": {"pw", "pw ", "\ufeffpw "},
		utf16: {"pw", utf16}, "\n": nil, strings.Repeat("x", maxPassword+1): nil, strings.Repeat("x", maxPasswordFile+1): nil,
	} {
		path := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readPasswordFile(path); !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%.20q: %q, %v; want %q", saved, got, err, want)
		}
	}
	a := &app{in: strings.NewReader(utf16), err: io.Discard}
	if got, err := a.secretLine(maxSecret); got != "pw" {
		t.Errorf("from standard input: %q, %v", got, err)
	}
}

func TestAnAddressIsAddedToAListInUTF16(t *testing.T) {
	path := filepath.Join(t.TempDir(), "bs.list")
	if err := os.WriteFile(path, []byte("\xff\xfea\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := appendLine(path, "b")
	if text, _ := os.ReadFile(path); err != nil || !slices.Equal(discovery.Entries(string(text)), []string{"a", "b"}) {
		t.Errorf("%q, %v", text, err)
	}
}

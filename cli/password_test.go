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

func TestABlankPasswordJoinsButCreatesNoCluster(t *testing.T) {
	for _, saved := range []string{"   \n", "\t", "\ufeff\r\n", "\ufeff \n", "\u00a0\n", "\xff\xfe", "\xff\xfe \x00"} {
		path := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := new(app).password(false, path, true); exitCode(err) != exitUsage {
			t.Errorf("%q for a new cluster: %q, %v", saved, got, err)
		}
		if got, err := new(app).password(false, path, false); !slices.Contains(got, strings.TrimRight(saved, "\r\n")) {
			t.Errorf("%q for joining: %q, %v", saved, got, err)
		}
	}
}

func TestNoNewSecretIsBlank(t *testing.T) {
	for secret, want := range map[string]int{strings.Repeat(" ", 14): exitUsage, " correct horse ": 0} {
		for _, interactive := range []bool{false, true} {
			given := func() *app {
				return &app{interactive: interactive, in: strings.NewReader(secret + "\n"), err: io.Discard,
					readPassword: func() ([]byte, error) { return []byte(secret), nil }}
			}
			if _, err := given().secret(); exitCode(err) != want {
				t.Errorf("CHAP secret %q: %v", secret, err)
			}
			if _, err := given().consolePassword(); exitCode(err) != want {
				t.Errorf("console password %q: %v", secret, err)
			}
			if _, err := given().password(true, "", true); interactive && exitCode(err) != want {
				t.Errorf("cluster password %q: %v", secret, err)
			}
		}
	}
}

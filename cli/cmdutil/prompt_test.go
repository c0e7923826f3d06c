package cmdutil

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
)

func TestPasswordFilesAreReadAsEditorsSaveThem(t *testing.T) {
	const utf16 = "\xff\xfep\x00w\x00\r\x00\n\x00"
	for saved, want := range map[string]Passwords{
		"pw\n": {"pw"}, " p w\r\n": {" p w"}, "pw \t\n": {"pw", "pw \t"}, "\ufeffpw \r\n": {"pw", "pw ", "\ufeffpw "},
		utf16: {"pw", utf16}, "\n": nil, strings.Repeat("x", maxPassword+1): nil, strings.Repeat("x", maxPasswordFile+1): nil,
	} {
		path := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadPasswordFile(path); !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%.20q: %q, %v; want %q", saved, got, err, want)
		}
	}
	env := &Env{In: strings.NewReader(utf16), Err: io.Discard}
	if got, err := env.secretLine(admin.MaxCHAPSecret); got != "pw" {
		t.Errorf("from standard input: %q, %v", got, err)
	}
}

func TestABlankPasswordJoinsButCreatesNoCluster(t *testing.T) {
	for _, saved := range []string{"   \n", "\t", "\ufeff\r\n", "\ufeff \n", "\u00a0\n", "\xff\xfe", "\xff\xfe \x00"} {
		path := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := new(Env).Password(false, path, true); ExitCode(err) != ExitUsage {
			t.Errorf("%q for a new cluster: %q, %v", saved, got, err)
		}
		if got, err := new(Env).Password(false, path, false); !slices.Contains(got, strings.TrimRight(saved, "\r\n")) {
			t.Errorf("%q for joining: %q, %v", saved, got, err)
		}
	}
}

func TestNoNewSecretIsBlank(t *testing.T) {
	for secret, want := range map[string]int{strings.Repeat(" ", 14): ExitUsage, " correct horse ": 0} {
		for _, interactive := range []bool{false, true} {
			given := func() *Env {
				return &Env{Interactive: interactive, In: strings.NewReader(secret + "\n"), Err: io.Discard,
					ReadPassword: func() ([]byte, error) { return []byte(secret), nil }}
			}
			if got, err := given().NewSecret(admin.MaxCHAPSecret); err != nil || ExitCode(admin.CheckCHAPSecret([]byte(got))) != want {
				t.Errorf("CHAP secret %q: %v", secret, err)
			}
			if _, err := given().Password(true, "", true); interactive && ExitCode(err) != want {
				t.Errorf("cluster password %q: %v", secret, err)
			}
		}
	}
}

func TestPasswordIsTakenTwiceOrFromAFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("secret word\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	reader := func(words ...string) func() ([]byte, error) {
		return func() ([]byte, error) { w := words[0]; words = words[1:]; return []byte(w), nil }
	}
	for name, c := range map[string]struct {
		a    *Env
		ask  bool
		file string
		want string
		code int
	}{
		"file":      {&Env{}, false, file, "secret word", 0},
		"none":      {&Env{}, false, "", "", 0},
		"prompt":    {&Env{Interactive: true, ReadPassword: reader("x", "x"), Err: &strings.Builder{}}, true, "", "x", 0},
		"differing": {&Env{Interactive: true, ReadPassword: reader("x", "y"), Err: &strings.Builder{}}, true, "", "", ExitUsage},
		"empty":     {&Env{Interactive: true, ReadPassword: reader("", ""), Err: &strings.Builder{}}, true, "", "", ExitUsage},
		"no tty":    {&Env{}, true, "", "", ExitUsage},
		"missing":   {&Env{}, false, file + "x", "", ExitFailure},
	} {
		got, err := c.a.Password(c.ask, c.file, true)
		if strings.Join(got, "|") != c.want || ExitCode(err) != c.code {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

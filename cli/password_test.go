package cli

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/cli/cmd/security"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/meta/discovery"
)

func TestPasswordFilesAreReadAsEditorsSaveThem(t *testing.T) {
	const utf16 = "\xff\xfep\x00w\x00\r\x00\n\x00"
	for saved, want := range map[string]cmdutil.Passwords{
		"pw\n": {"pw"}, " p w\r\n": {" p w"}, "pw \t\n": {"pw", "pw \t"}, "\ufeffpw \r\n": {"pw", "pw ", "\ufeffpw "},
		utf16: {"pw", utf16}, "\n": nil, strings.Repeat("x", cmdutil.MaxPassword+1): nil, strings.Repeat("x", cmdutil.MaxPasswordFile+1): nil,
	} {
		path := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := cmdutil.ReadPasswordFile(path); !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%.20q: %q, %v; want %q", saved, got, err, want)
		}
	}
	env := &cmdutil.Env{In: strings.NewReader(utf16), Err: io.Discard}
	if got, err := env.SecretLine(admin.MaxCHAPSecret); got != "pw" {
		t.Errorf("from standard input: %q, %v", got, err)
	}
}

func TestAnAddressIsAddedToAListInUTF16(t *testing.T) {
	path := filepath.Join(t.TempDir(), "bs.list")
	if err := os.WriteFile(path, []byte("\xff\xfea\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := host.AppendLine(path, "b")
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
		if got, err := new(cmdutil.Env).Password(false, path, true); cmdutil.ExitCode(err) != cmdutil.ExitUsage {
			t.Errorf("%q for a new cluster: %q, %v", saved, got, err)
		}
		if got, err := new(cmdutil.Env).Password(false, path, false); !slices.Contains(got, strings.TrimRight(saved, "\r\n")) {
			t.Errorf("%q for joining: %q, %v", saved, got, err)
		}
	}
}

func TestNoNewSecretIsBlank(t *testing.T) {
	for secret, want := range map[string]int{strings.Repeat(" ", 14): cmdutil.ExitUsage, " correct horse ": 0} {
		for _, interactive := range []bool{false, true} {
			given := func() *cmdutil.Env {
				return &cmdutil.Env{Interactive: interactive, In: strings.NewReader(secret + "\n"), Err: io.Discard,
					ReadPassword: func() ([]byte, error) { return []byte(secret), nil }}
			}
			if got, err := given().NewSecret(admin.MaxCHAPSecret); err != nil || cmdutil.ExitCode(admin.CheckCHAPSecret([]byte(got))) != want {
				t.Errorf("CHAP secret %q: %v", secret, err)
			}
			if _, err := security.ConsolePassword(given()); cmdutil.ExitCode(err) != want {
				t.Errorf("console password %q: %v", secret, err)
			}
			if _, err := given().Password(true, "", true); interactive && cmdutil.ExitCode(err) != want {
				t.Errorf("cluster password %q: %v", secret, err)
			}
		}
	}
}

package security

import (
	"io"
	"strings"
	"testing"

	"pstorage/cli/cmdutil"
)

func TestNoConsolePasswordIsBlank(t *testing.T) {
	for secret, want := range map[string]int{strings.Repeat(" ", 14): cmdutil.ExitUsage, " correct horse ": 0} {
		for _, interactive := range []bool{false, true} {
			env := &cmdutil.Env{Interactive: interactive, In: strings.NewReader(secret + "\n"), Err: io.Discard,
				ReadPassword: func() ([]byte, error) { return []byte(secret), nil }}
			if _, err := consolePassword(env); cmdutil.ExitCode(err) != want {
				t.Errorf("%q: %v", secret, err)
			}
		}
	}
}

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

func TestExamplesParse(t *testing.T) {
	root := Root(&cmdutil.Env{})
	visit(root, func(command *cobra.Command) {
		for _, line := range strings.Split(command.Example, "\n") {
			line, _, _ = strings.Cut(line, "#")
			words := strings.Fields(line)
			if len(words) == 0 || words[0] != cmdutil.ProgramName {
				continue
			}
			found, rest, err := root.Find(words[1:])
			if err == nil {
				err = found.ParseFlags(rest)
			}
			if err != nil {
				t.Errorf("example of %s does not parse: %s: %v", command.Name(), line, err)
			}
		}
	})
}

func visit(command *cobra.Command, f func(*cobra.Command)) {
	f(command)
	for _, sub := range command.Commands() {
		visit(sub, f)
	}
}

func TestOtherNamesOfTheBinaryAreSubcommands(t *testing.T) {
	for argv, want := range map[string]string{
		"/usr/bin/pstorage stat": "stat", "pstorage-mdsd -r x": "mdsd -r x", "pstorage-1.2 ls": "ls", "other ls": "ls", "pstorage": "",
		"/usr/sbin/ploop init -s 1g x": "ploop init -s 1g x", "/sbin/mount.ploop x y": "ploop mount.ploop x y", "/usr/local/bin/shaman stat": "shaman stat",
		"shaman __complete mo": "__complete shaman mo", "pstorage-make-cs __complete --t": "__complete make-cs --t",
	} {
		if got := strings.Join(Arguments(strings.Fields(argv)), " "); got != want {
			t.Errorf("%s is pstorage %q, want %q", argv, got, want)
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
		a    *cmdutil.Env
		ask  bool
		file string
		want string
		code int
	}{
		"file":      {&cmdutil.Env{}, false, file, "secret word", 0},
		"none":      {&cmdutil.Env{}, false, "", "", 0},
		"prompt":    {&cmdutil.Env{Interactive: true, ReadPassword: reader("x", "x"), Err: &strings.Builder{}}, true, "", "x", 0},
		"differing": {&cmdutil.Env{Interactive: true, ReadPassword: reader("x", "y"), Err: &strings.Builder{}}, true, "", "", cmdutil.ExitUsage},
		"empty":     {&cmdutil.Env{Interactive: true, ReadPassword: reader("", ""), Err: &strings.Builder{}}, true, "", "", cmdutil.ExitUsage},
		"no tty":    {&cmdutil.Env{}, true, "", "", cmdutil.ExitUsage},
		"missing":   {&cmdutil.Env{}, false, file + "x", "", cmdutil.ExitFailure},
	} {
		got, err := c.a.Password(c.ask, c.file, true)
		if strings.Join(got, "|") != c.want || cmdutil.ExitCode(err) != c.code {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestAddressesHaveADefaultPort(t *testing.T) {
	for address, want := range map[string]string{
		"10.0.0.1": "10.0.0.1:2510", "10.0.0.1:7": "10.0.0.1:7", "[2001:db8::1]": "[2001:db8::1]:2510",
		"2001:db8::1": "[2001:db8::1]:2510", "localhost": "localhost:2510",
		"300.1.1.1": "", "10.0.0": "", "a b": "", "": "", "[10.0.0.1": "",
	} {
		if got, err := cmdutil.WithPort(address, 2510); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v; want %q", address, got, err, want)
		}
	}
}

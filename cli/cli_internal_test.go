package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

func TestExamplesParse(t *testing.T) {
	root := Root(&cmdutil.Env{})
	visit(root, func(command *cobra.Command) {
		for line := range strings.SplitSeq(command.Example, "\n") {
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

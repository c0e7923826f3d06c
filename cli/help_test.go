package cli_test

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"pstorage/cli"
	"pstorage/cli/clitest"
	"pstorage/cli/cmd/ploop"
	"pstorage/cli/cmdutil"
	"pstorage/cli/manual"
)

// maxShort is the length that the summary of a command must stay below.
const maxShort = 70

func walk(c *cobra.Command, visit func(*cobra.Command)) {
	visit(c)
	for _, sub := range c.Commands() {
		walk(sub, visit)
	}
}

func TestAllHelpFitsTheTerminal(t *testing.T) {
	s := clitest.NewSession(t)
	check := func(c *cobra.Command) {
		if c.Short == "" && !c.Hidden || utf8.RuneCountInString(c.Short) >= maxShort {
			t.Errorf("%s: the summary must have 1 to %d characters: %q", c.CommandPath(), maxShort-1, c.Short)
		}
		argv := strings.Fields(c.CommandPath() + " --help") // that of ploop's commands begins with its own name
		r := s.Run("", cli.Arguments(argv)...)
		if r.Code != cmdutil.ExitOK || r.Out == "" {
			t.Errorf("%s: %+v", argv, r)
		}
		for line := range strings.SplitSeq(r.Out, "\n") {
			if utf8.RuneCountInString(line) > manual.Width {
				t.Errorf("%s: wider than %d columns: %s", argv, manual.Width, line)
			}
		}
	}
	root := cli.Root(&cmdutil.Env{})
	root.InitDefaultCompletionCmd()
	walk(root, check)
	walk(ploop.Tree(), check)
}

func TestTheHelpGroupsCommandsByTask(t *testing.T) {
	clitest.Golden(t, "help.txt", clitest.NewSession(t).Must("help", "--all").Out)
	for _, c := range cli.Root(&cmdutil.Env{}).Commands() {
		if c.IsAvailableCommand() && c.GroupID == "" && c.Name() != "version" {
			t.Errorf("%s belongs to no group", c.Name())
		}
	}
}

func TestTheHelpShowsOnlyEverydayCommands(t *testing.T) {
	s := clitest.NewSession(t)
	help := s.Must("--help").Out
	clitest.Golden(t, "help-everyday.txt", help)
	if lines := strings.Count(help, "\n"); lines >= 60 {
		t.Errorf("the help has %d lines", lines)
	}
	if got := s.Must("help").Out; got != help {
		t.Errorf("the help command shows:\n%s", got)
	}
}

func TestEveryNameAcceptsTheVersionFlag(t *testing.T) {
	s := clitest.NewSession(t)
	for _, line := range []string{"pstorage --version", "shaman --version", "ploop --version", "pstorage-iscsi --version", "pstorage --json --version"} {
		argv := strings.Fields(line)
		want := s.Must(slices.Concat(argv[1:len(argv)-1], []string{"version"})...).Out
		if got := s.Must(cli.Arguments(argv)...).Out; got != want || !strings.Contains(got, cmdutil.Version) {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

const referenceIntroduction = `<!-- Generated from the help texts by "make docs". Do not edit. -->

# Command reference

This page contains the help of every command. See [Command-line conventions](command-line.md) for
sizes, JSON output, exit codes, shell completion and environment variables.

Each top-level command is also installed under the name ` + "`pstorage-COMMAND`" + `, and takes the same
arguments there. The names [shaman](#pstorage-shaman), [ploop](#pstorage-ploop) and
[prepare_pstorage_drive](#pstorage-prepare-drive) work in the same way. The helpers mount.ploop and
mount.fuse.pstorage are run by mount(8).

`

// "make docs" runs this test with -update.
func TestTheCommandReferenceIsCurrent(t *testing.T) {
	page := referenceIntroduction + manual.Reference(cli.Root(&cmdutil.Env{}), ploop.Tree())
	clitest.Golden(t, "../../docs/reference/commands.md", page)
}

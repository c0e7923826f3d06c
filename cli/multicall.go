package cli

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

// Arguments converts the arguments of the process to those of the pstorage command: the program
// name pstorage-X stands for the sub-command X, and each of OwnNames for what is said there.
func Arguments(argv []string) []string {
	if len(argv) == 0 {
		return nil
	}
	if sub, ok := strings.CutPrefix(filepath.Base(argv[0]), cmdutil.ProgramName+"-"); ok && isSubcommand(sub) {
		return prepend([]string{sub}, argv[1:])
	}
	if own, ok := cmdutil.OwnNames[filepath.Base(argv[0])]; ok {
		return prepend(own, argv[1:])
	}
	return argv[1:]
}

// prepend puts the words of a sub-command before its arguments. A shell's request for completions
// stays the first word.
func prepend(command, args []string) []string {
	if len(args) > 0 && (args[0] == cobra.ShellCompRequestCmd || args[0] == cobra.ShellCompNoDescRequestCmd) {
		return slices.Concat(args[:1], command, args[1:])
	}
	return slices.Concat(command, args)
}

// isSubcommand reports whether there is such a sub-command. So a binary that was only renamed
// (pstorage-1.2, pstorage-linux) still works as pstorage.
func isSubcommand(name string) bool {
	for _, command := range Root(&cmdutil.Env{}).Commands() {
		if command.Name() == name {
			return true
		}
	}
	return false
}

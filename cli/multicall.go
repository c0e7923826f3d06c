package cli

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

const programName = "pstorage"

// ownNames are other names of the binary, and the sub-commands that they stand for.
var ownNames = map[string][]string{
	"ploop": {"ploop"}, "mount.ploop": {"ploop", "mount.ploop"}, "shaman": {"shaman"}, mountHelper: {"mount"},
	"prepare_pstorage_drive": {"prepare-drive"},
}

// arguments converts the arguments of the process to those of the pstorage command: the program
// name pstorage-X stands for the sub-command X, and each of ownNames for what is said there.
func arguments(argv []string) []string {
	if len(argv) == 0 {
		return nil
	}
	if sub, ok := strings.CutPrefix(filepath.Base(argv[0]), programName+"-"); ok && isSubcommand(sub) {
		return prepend([]string{sub}, argv[1:])
	}
	if own, ok := ownNames[filepath.Base(argv[0])]; ok {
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
	for _, command := range (&app{}).root().Commands() {
		if command.Name() == name {
			return true
		}
	}
	return false
}

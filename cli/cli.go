// Package cli assembles the pstorage program from its families of commands.
//
// # DESIGN
//
// A command parses its arguments, calls one operation of package admin, asks and prints.
//
//	cmd/FAMILY   the commands; each package comment lists them
//	cmdutil      what commands share: flags, the admin client, prompts, exit codes
//	daemon       up, mdsd, csd and targetd, and what all long-running commands share
//	host         this host's servers, units and mounts
//	manual       help, manual pages and the command reference
//	print        text and tables
//
// The program has several names: called as pstorage-X it is `pstorage X`.
package cli

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"pstorage/cli/cmd/transfer"
	"pstorage/cli/cmdutil"
	"pstorage/internal/pressure"
)

// defaultPath is where other programs are looked for if the caller names no directories, as
// mount(8) does when it calls its helpers.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// Main runs the command that the process's arguments name, and returns its exit code. If the linker
// has given the program no version, it takes the one that the Go tool has recorded.
func Main(linked string) int {
	cmdutil.Version = cmp.Or(linked, recordedVersion(), cmdutil.Version)
	if _, named := os.LookupEnv("PATH"); !named {
		_ = os.Setenv("PATH", defaultPath) // it fails for invalid names only
	}
	env := &cmdutil.Env{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Getenv: os.Getenv,
		Interactive:  term.IsTerminal(int(os.Stdin.Fd())),
		ReadPassword: func() ([]byte, error) { return term.ReadPassword(int(os.Stdin.Fd())) },
		Answers:      cmdutil.Answers, StartCleaner: transfer.StartCleaner, Protect: pressure.Protect,
	}
	code := Run(context.Background(), env, Arguments(os.Args))
	cmdutil.Reraise(code)
	return code
}

// recordedVersion returns the release with the commit that the program was built from, or nothing.
func recordedVersion() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" {
			return cmdutil.Release + "+" + setting.Value[:min(8, len(setting.Value))]
		}
	}
	return ""
}

// Arguments converts the arguments of the process to those of the pstorage command: the program
// name pstorage-X stands for the sub-command X, and each of OwnNames for what is said there.
func Arguments(argv []string) []string {
	if len(argv) == 0 {
		return nil
	}
	if len(argv) == 2 && argv[1] == "--version" { // the same under every name
		return argv[1:]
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
	return slices.ContainsFunc(Root(&cmdutil.Env{}).Commands(), func(c *cobra.Command) bool { return c.Name() == name })
}

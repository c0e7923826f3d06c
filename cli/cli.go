// Package cli has the commands of the pstorage binary: the daemons, the administrator's tools, and
// a complete cluster in one process (pstorage up).
//
// # DESIGN
//
// Commands stay thin: they parse their arguments, call one function of another package and print
// the result. cli/print formats what they show, cli/daemon has what daemons share, admin/report makes
// reports for those who look for a fault, and cli/embedded runs the cluster in one process.
//
// The binary has several names: called as pstorage-X it is `pstorage X`, so that links can replace
// sub-commands.
//
// Exit codes: see the constants in errors.go; `pstorage help exit-codes` shows them.
package cli

import (
	"cmp"
	"context"
	"os"
	"runtime/debug"

	"golang.org/x/term"

	"pstorage/cli/cmd/transfer"
	"pstorage/cli/cmdutil"
)

// defaultPath is where other programs are looked for if the caller names no folders, as mount(8)
// does when it calls its helpers.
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
		Answers:      cmdutil.Answers, Hold: cmdutil.HoldVolumes, StartCleaner: transfer.StartCleaner,
	}
	return Run(context.Background(), env, Arguments(os.Args))
}

// recordedVersion returns the abbreviated commit that the program was built from, or nothing.
func recordedVersion() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" {
			return setting.Value[:min(8, len(setting.Value))]
		}
	}
	return ""
}

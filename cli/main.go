// Command pstorage is the whole product in one binary: the daemons, the administrator's tools, and
// a complete cluster in one process (pstorage up).
//
// # DESIGN
//
// Commands stay thin: they parse their arguments, call one function of another package and print
// the result. cli/print formats what they show, cli/daemon has what daemons share, cli/report makes
// reports for those who look for a fault, and cli/embedded runs the cluster in one process.
//
// The binary has several names: called as pstorage-X it is `pstorage X`, so that links can replace
// sub-commands.
//
// Exit codes: see the constants in errors.go; `pstorage help exit-codes` shows them.
package main

import (
	"context"
	"os"

	"golang.org/x/term"
)

// version is set by the linker.
var version = "dev"

// defaultPath is where other programs are looked for if the caller names no folders, as mount(8)
// does when it calls its helpers.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

func main() {
	if _, named := os.LookupEnv("PATH"); !named {
		_ = os.Setenv("PATH", defaultPath) // it fails for invalid names only
	}
	a := &app{
		in: os.Stdin, out: os.Stdout, err: os.Stderr, env: os.Getenv,
		interactive:  term.IsTerminal(int(os.Stdin.Fd())),
		readPassword: func() ([]byte, error) { return term.ReadPassword(int(os.Stdin.Fd())) },
		connect:      connectMeta, connectTargets: connectTargets, connectHA: connectHA, answers: answers, askNetworks: askNetworks, hold: holdVolumes, startCleaner: startCleaner,
	}
	os.Exit(a.run(context.Background(), arguments(os.Args)))
}

// Package releases gives tests the sources of released versions, from the repository's history, and
// lists how today's version may differ from them.
package releases

import (
	"errors"
	"fmt"
	"os/exec"
)

// Commits has the commit of each released version.
var Commits = map[string]string{
	"0.1": "7c165fe",
	"0.2": "44deb5a",
	"0.3": "7bc310bb",
	"0.4": "f3a2cf9a",
	"0.5": "f9c439c3",
	"0.6": "07c2807d",
}

// Previous is the only release whose programs can run beside today's.
const Previous = "0.6"

// ErrNoHistory means that the repository lacks a commit, as a shallow clone does.
var ErrNoHistory = errors.New("its source is not in this clone")

// CheckOut creates dir with the source of a version. It is a clone that shares the repository's
// objects, because a release's tests read the history too.
func CheckOut(repository, version, dir string) error {
	commit := Commits[version]
	if err := git("-C", repository, "cat-file", "-e", commit+"^{commit}"); err != nil {
		return fmt.Errorf("version %s: %w: %w", version, ErrNoHistory, err)
	}
	if err := git("clone", "--quiet", "--shared", "--no-checkout", repository, dir); err != nil {
		return err
	}
	return git("-C", dir, "checkout", "--quiet", commit)
}

func git(args ...string) error {
	if out, err := exec.Command("git", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("git %v: %w: %s", args, err, out)
	}
	return nil
}

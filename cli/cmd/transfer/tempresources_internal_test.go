package transfer

import (
	"errors"
	"path/filepath"
	"testing"

	"pstorage/cli/cmdutil"
)

func TestAnIncompleteFileIsOneCommands(t *testing.T) {
	name := filepath.Join(t.TempDir(), "x.partial")
	f, err := claimPartial(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := claimPartial(name); cmdutil.ExitCode(err) != cmdutil.ExitRefused {
		t.Error("twice:", err)
	}
	if err := removeAbandoned(name); !errors.Is(err, errClaimed) || !isStill(name, f) {
		t.Error("it was removed from under its command:", err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if f, err = claimPartial(name); err != nil {
		t.Error("what nobody is at any more:", err)
	}
	f.Close()
	if err := removeAbandoned(name); err != nil || isStill(name, f) {
		t.Error("it is left:", err)
	}
}

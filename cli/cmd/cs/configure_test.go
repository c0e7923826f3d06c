package cs_test

import (
	"os"
	"path/filepath"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

func TestAJournalThatCanBeReadIsNotGivenUp(t *testing.T) {
	s, dir, place := clitest.NewSession(t), stoppedCS(t), filepath.Join(t.TempDir(), "journal")
	configure := func(flags ...string) int {
		return s.Run("", append([]string{"configure-cs", "-r", dir}, flags...)...).Code
	}
	if code := configure("-a", place, "-s", "32"); code != cmdutil.ExitOK {
		t.Fatalf("exit %d", code)
	}
	if code := configure("-d", "--force", "-y"); code != cmdutil.ExitRefused {
		t.Errorf("a good one: exit %d, want %d", code, cmdutil.ExitRefused)
	}
	if err := os.RemoveAll(place); err != nil {
		t.Fatal(err)
	}
	if code := configure("-d", "--force", "-y"); code != cmdutil.ExitOK {
		t.Errorf("one that is gone: exit %d", code)
	}
}

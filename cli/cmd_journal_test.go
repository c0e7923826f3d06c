package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/cs/store"
)

func TestOnlyAJournalThatIsNoGoodIsToBeGivenUp(t *testing.T) {
	for cause, want := range map[error]bool{store.ErrJournal: true, store.ErrJournalBusy: false} {
		if said := explainJournal("d", cause).Error(); strings.Contains(said, "--force") != want {
			t.Error(said)
		}
	}
}

func TestAJournalThatCanBeReadIsNotGivenUp(t *testing.T) {
	s, dir, place := newSession(t), stoppedCS(t), filepath.Join(t.TempDir(), "journal")
	configure := func(flags ...string) int {
		return s.run("", append([]string{"configure-cs", "-r", dir}, flags...)...).code
	}
	if code := configure("-a", place, "-s", "32"); code != exitOK {
		t.Fatalf("exit %d", code)
	}
	if code := configure("-d", "--force", "-y"); code != exitRefused {
		t.Errorf("a good one: exit %d, want %d", code, exitRefused)
	}
	if err := os.RemoveAll(place); err != nil {
		t.Fatal(err)
	}
	if code := configure("-d", "--force", "-y"); code != exitOK {
		t.Errorf("one that is gone: exit %d", code)
	}
}

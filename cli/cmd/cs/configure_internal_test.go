package cs

import (
	"strings"
	"testing"

	"pstorage/cli/daemon"
	"pstorage/cs/store"
)

func TestOnlyAJournalThatIsNoGoodIsToBeGivenUp(t *testing.T) {
	for cause, want := range map[error]bool{store.ErrJournal: true, store.ErrJournalBusy: false} {
		if said := daemon.ExplainJournal("d", cause).Error(); strings.Contains(said, "--force") != want {
			t.Error(said)
		}
	}
}

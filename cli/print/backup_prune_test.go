package print

import (
	"strings"
	"testing"

	"pstorage/admin/views"
)

func TestAPruneWithoutAGracePeriodWaitsOnlyForInterruptedBackups(t *testing.T) {
	var out strings.Builder
	err := BackupPruneText(&out, views.BackupPrune{Waiting: 1}, 0)
	if err != nil || !strings.Contains(out.String(), "1 interrupted backup is freed by the first prune after a grace period of 1 hour") {
		t.Errorf("%q, %v", out.String(), err)
	}
}

package cluster

import (
	"testing"
	"time"

	"pstorage/cli/cmdutil"
)

func TestOptionsOfHistoryAreCheckedBeforeAnybodyIsAsked(t *testing.T) {
	now := time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC)
	if r, err := (&historyOptions{"03:00", "5m"}).parse(now); err != nil || r.Step != 5*time.Minute || !r.Since.Equal(now.Add(-9*time.Hour)) {
		t.Errorf("%v, %v", r, err)
	}
	for _, c := range [][2]string{{"soon", ""}, {"", "5"}, {"", "90s"}, {"", "0m"}, {"", "-1m"}, {"", "25h"}} {
		if _, err := (&historyOptions{c[0], c[1]}).parse(now); cmdutil.ExitCode(err) != cmdutil.ExitUsage {
			t.Errorf("--since %q --step %q: %v", c[0], c[1], err)
		}
	}
}

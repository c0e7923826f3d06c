package cluster_test

import (
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

func TestWrongFiltersOfEventsAreRefused(t *testing.T) {
	s := clitest.NewSession(t)
	for _, line := range []string{"--since yesterday", "--since -5m", "--since 5", "--severity loud", "--system DISK", "-n -1", "extra"} {
		if r := s.Run("", append([]string{"get-event"}, strings.Fields(line)...)...); r.Code != cmdutil.ExitUsage {
			t.Errorf("%s: exit %d, %q", line, r.Code, r.Err)
		}
	}
}

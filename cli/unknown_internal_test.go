package cli

import (
	"strings"
	"testing"

	"pstorage/cli/cmdutil"
	"pstorage/meta/client"
)

func TestSlipsBetweenWords(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{{"", "", 0}, {"stat", "stat", 0}, {"statt", "stat", 1}, {"tsat", "stat", 1}, {"", "ls", 2}, {"creat", "create", 1}, {"abc", "xyz", 3}, {"ca", "abc", 3}} {
		if got := cmdutil.Slips(c.a, c.b); got != c.want || cmdutil.Slips(c.b, c.a) != got {
			t.Errorf("%q and %q: %d, want %d", c.a, c.b, got, c.want)
		}
	}
}

func TestSilentMetadataServersAreNamedOnce(t *testing.T) {
	var said strings.Builder
	env := &cmdutil.Env{Err: &said, Getenv: func(string) string { return t.TempDir() }}
	for range 2 {
		env.ReportUnreachable(client.Silence{Known: 3, Silent: []string{"10.0.0.2:2511", "[fd00::3]:2511"}})
	}
	const want = "2 of 3 metadata servers do not answer (10.0.0.2:2510, [fd00::3]:2510): the cluster goes on when more than half of them do"
	if got := said.String(); got != want+"; waiting\n" {
		t.Errorf("%q", got)
	}
	if got := env.UnavailableReason("connection error: desc = transport: refused; gave up: context deadline exceeded"); !strings.HasPrefix(got, want+" (is mdsd") {
		t.Errorf("%q", got)
	}
	if got := (&cmdutil.Env{}).UnavailableReason(`connection error: desc = "transport: Error while dialing"; gave up: deadline`); strings.Contains(got, "transport") || !strings.Contains(got, "no metadata server answered") {
		t.Errorf("%q", got)
	}
}

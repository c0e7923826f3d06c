package admin

import (
	"fmt"
	"strings"
	"testing"

	"pstorage/meta/client"
)

func TestSilentMetadataServersAreNamedOnce(t *testing.T) {
	var said strings.Builder
	c := New(Config{Notify: func(n Notice) { fmt.Fprintln(&said, n) }})
	for range 2 {
		c.reportUnreachable(client.Silence{Known: 3, Silent: []string{"10.0.0.2:2511", "[fd00::3]:2511"}})
	}
	const want = "2 of 3 metadata servers do not answer (10.0.0.2:2510, [fd00::3]:2510): the cluster goes on when more than half of them do"
	if got := said.String(); got != want+"; waiting\n" {
		t.Errorf("%q", got)
	}
	if got := c.unavailableReason("connection error: desc = transport: refused; gave up: context deadline exceeded"); !strings.HasPrefix(got, want+" (is mdsd") {
		t.Errorf("%q", got)
	}
	if got := New(Config{}).unavailableReason(`connection error: desc = "transport: Error while dialing"; gave up: deadline`); strings.Contains(got,
		"transport") || !strings.Contains(got, "no metadata server answered") {
		t.Errorf("%q", got)
	}
}

func TestASubjectIsStrippedFromMessages(t *testing.T) {
	for message, want := range map[string]string{
		"/my vol has 1GB and cannot shrink: invalid": "it has 1GB and cannot shrink", "/my vol: in use": "in use",
		"/my volume: in use": "/my volume: in use", "no leader": "no leader",
	} {
		if got := stripSubject("my vol", message); got != want {
			t.Errorf("%q became %q, want %q", message, got, want)
		}
	}
}

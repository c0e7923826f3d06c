package admin

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/client"
)

func TestSilentMetadataServersAreNamedOnce(t *testing.T) {
	var said strings.Builder
	c := New(Config{Notify: func(n Notice) { fmt.Fprintln(&said, n) }})
	for range 2 {
		c.reportUnreachable(client.Silence{Known: 3, Silent: []string{"10.0.0.2:2511", "[fd00::3]:2511"}})
	}
	const want = "the cluster has no quorum: 2 of 3 metadata servers are unreachable (10.0.0.2:2510, [fd00::3]:2510)"
	if got := said.String(); got != want+"; waiting\n" {
		t.Errorf("%q", got)
	}
	const refused = "connection error: desc = transport: refused; gave up: context deadline exceeded"
	if got := c.unavailableReason(nil, refused); !strings.HasPrefix(got, want+"; check") || !strings.Contains(got, "mds-recover") {
		t.Errorf("%q", got)
	}
	if got := New(Config{}).unavailableReason(nil, `connection error: desc = "transport: Error while dialing"; gave up: deadline`); strings.Contains(got,
		"transport") || !strings.Contains(got, "no metadata server responded") {
		t.Errorf("%q", got)
	}
}

func TestASubjectIsStrippedFromMessages(t *testing.T) {
	for message, want := range map[string]string{
		"/my vol has 1073741824 bytes and cannot shrink: invalid": "it has 1GiB and cannot shrink", "/my vol: in use": "in use",
		"/my volume: in use": "/my volume: in use", "no leader": "no leader",
	} {
		if got := stripSubject("my vol", serverMessage(status.Error(codes.InvalidArgument, message))); got != want {
			t.Errorf("%q became %q, want %q", message, got, want)
		}
	}
}

func TestASuccessfulCallClearsTheReasonForUnreachableServers(t *testing.T) {
	c := New(Config{Dial: func(...client.Option) (*Conn, error) { return &Conn{}, nil }})
	c.reportUnreachable(client.Silence{Known: 1, Silent: []string{"192.0.2.1:2511"}})
	for _, result := range []error{context.DeadlineExceeded, nil} {
		err := c.Call(t.Context(), func(context.Context, *Conn) error { return result })
		if reason := c.unavailableReason(nil, ""); err != result || strings.Contains(reason, "192.0.2.1") != (result != nil) {
			t.Errorf("after a call that returned %v: %q", err, reason)
		}
	}
}

func TestNilArgumentsAreInvalid(t *testing.T) {
	c, ctx := New(Config{Dial: func(...client.Option) (*Conn, error) { return &Conn{}, nil }}), t.Context()
	_, checkErr := CheckExport("file", nil)
	_, importErr := c.Import(ctx, "v", nil, ImportOptions{})
	for name, err := range map[string]error{
		"Call": c.Call(ctx, nil), "FollowEvents": c.FollowEvents(ctx, EventFilter{}, nil),
		"Export": c.Export(ctx, "v", nil, BackupOptions{}), "CheckExport": checkErr, "Import": importErr,
	} {
		if CodeOf(err) != Invalid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

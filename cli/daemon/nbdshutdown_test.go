package daemon

import (
	"strings"
	"testing"
)

func TestOnlyDevicesThatLoseTheirServersAreUnmappedAtShutdown(t *testing.T) {
	for servers, want := range map[string]bool{
		"unix:/run/pstorage/pcs1/nbd.sock 127.0.0.1:10809": true,
		"[::1]:10809 localhost:10809":                      true,
		"127.0.0.1:10809 192.0.2.1:10809":                  false,
		"host2:10809":                                      false,
		"unix:/run/pstorage/pcs1/ha/0011-1.sock":           false,
		"unix:/run/pstorage/ha/nbd.sock":                   true, // a cluster of that name
	} {
		if got := isOrphan(strings.Fields(servers)); got != want {
			t.Errorf("%s: got %v", servers, got)
		}
	}
}

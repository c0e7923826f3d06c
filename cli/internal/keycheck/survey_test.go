package keycheck

import (
	"syscall"
	"testing"
)

func TestOnlyDisksThatThisHostMayUseMustBeReadable(t *testing.T) {
	for name, c := range map[string]struct {
		configured, local bool
		failure           error
		want              bool
	}{
		"a failed local disk":             {local: true, failure: syscall.EIO, want: true},
		"a configured LUN":                {configured: true, failure: syscall.EIO, want: true},
		"a configured disk without root":  {configured: true, local: true, failure: syscall.EACCES, want: true},
		"a standby path":                  {failure: syscall.EIO},
		"a container without the device":  {local: true, failure: syscall.ENOENT},
		"a container that cannot open it": {local: true, failure: syscall.EPERM},
	} {
		if got := mustBeReadable(c.configured, c.local, c.failure); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

package exports

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// Access is what a hypervisor may do with a volume.
type Access string

// The values are parts of file names, which the next release reads.
const (
	NoAccess  Access = ""
	ReadOnly  Access = "ro"
	ReadWrite Access = "rw"
)

// grants is the directory that records the access which running hypervisors have had through one
// export. New access rules spare established connections. Without the record, they would break a
// guest at the next restart of this daemon, which can be months later. Each grant is an empty file
// with the name PID.START.BOOT.ACCESS.
type grants string

func grantsOf(dir string, r record) grants {
	return grants(filepath.Join(privateDir(dir), "grants", r.Name+"."+r.Volume.ID.String()))
}

func (g grants) path(process string, a Access) string {
	return filepath.Join(string(g), process+"."+string(a))
}

// of returns the greatest access that a process was granted.
func (g grants) of(process string) Access {
	for _, a := range []Access{ReadWrite, ReadOnly} {
		if _, err := os.Stat(g.path(process, a)); err == nil {
			return a
		}
	}
	return NoAccess
}

// add records a grant, and removes those of processes that have ended.
func (g grants) add(process string, readOnly bool) error {
	if process == "" {
		return errors.New("its process is not visible in /proc")
	}
	old, _ := os.ReadDir(string(g)) // a stale grant matches no process
	for _, file := range old {
		number, _, _ := strings.Cut(file.Name(), ".")
		if pid, _ := strconv.Atoi(number); errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			_ = os.Remove(filepath.Join(string(g), file.Name()))
		}
	}
	access := ReadWrite
	if readOnly {
		access = ReadOnly
	}
	if err := os.MkdirAll(string(g), 0o700); err != nil {
		return err
	}
	return os.WriteFile(g.path(process, access), nil, 0o600)
}

func (g grants) revoke() error { return os.RemoveAll(string(g)) }

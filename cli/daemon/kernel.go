package daemon

import (
	"fmt"
	"log/slog"

	"golang.org/x/sys/unix"
)

// Kernel is a version of Linux.
type Kernel struct{ Major, Minor int }

// oldestKernel is the oldest supported version. The tests run on it.
var oldestKernel = Kernel{5, 10}

// Before reports whether the version is older than another.
func (k Kernel) Before(other Kernel) bool {
	return k.Major < other.Major || k.Major == other.Major && k.Minor < other.Minor
}

// String returns MAJOR.MINOR.
func (k Kernel) String() string { return fmt.Sprintf("%d.%d", k.Major, k.Minor) }

// thisKernel returns the running version. ok is false if it cannot be determined.
func thisKernel() (k Kernel, ok bool) {
	var name unix.Utsname
	if unix.Uname(&name) != nil {
		return k, false
	}
	return parseKernel(unix.ByteSliceToString(name.Release[:]))
}

func parseKernel(release string) (k Kernel, ok bool) {
	n, _ := fmt.Sscanf(release, "%d.%d", &k.Major, &k.Minor)
	return k, n == 2
}

// warnOfKernel logs a warning if the kernel is older than the supported versions.
func warnOfKernel(log *slog.Logger) {
	if k, ok := thisKernel(); ok && k.Before(oldestKernel) {
		log.Warn("this kernel is older than what is supported: nothing here was tested with it", "kernel", k, "oldest", oldestKernel)
	}
}

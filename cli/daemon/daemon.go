// Package daemon has the commands up, mdsd, csd and targetd, and what all long-running commands
// share: signals, the lock on their directory, listeners, the metrics page, messages to the service
// manager and memory limits.
//
// # DESIGN
//
// Invariants:
//   - One process at a time serves a folder. The lock belongs to the kernel (flock), so it ends
//     with the process in any case, and no stale file can prevent a start.
//   - Where connections are not authenticated, a daemon listens on addresses that other machines
//     can reach only if the administrator allows it (--insecure-network).
//
// Goroutines: one per metrics listener, ended by its Close.
package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"os/signal"
	"runtime/debug"
	"runtime/metrics"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/internal/retry"
)

// Memory limits of daemons, unless GOGC and GOMEMLIMIT set others. Heaps are small and the hot
// paths allocate nothing, so collecting at double the live heap is cheap. The memory limit makes
// the collector run more often before the process uses more memory than the machine has planned
// for. That is enough for 10,000 encrypted connections.
const (
	gcPercent   = 100
	memoryLimit = 768 << 20
)

// limitMemory applies these limits. services is how many daemons the process runs. env looks up
// environment variables.
func limitMemory(services int, env func(string) string) {
	if env("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if env("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(services) * memoryLimit)
	}
}

// allowMemory raises the limit of limitMemory by some bytes.
func allowMemory(bytes int64, env func(string) string) {
	if env("GOMEMLIMIT") == "" {
		limit := debug.SetMemoryLimit(-1)
		debug.SetMemoryLimit(max(limit, limit+bytes)) // without a limit, the sum overflows
	}
}

// followLiveHeap raises the memory limit if the memory in use approaches it, as with thousands of
// mapped disks. Otherwise the collector would run continuously, and free nothing.
func followLiveHeap(ctx context.Context) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	retry.Every(ctx.Done(), time.Second, nil, func() {
		metrics.Read(live)
		if needed := int64(live[0].Value.Uint64()) * 3 / 2; needed > debug.SetMemoryLimit(-1) {
			debug.SetMemoryLimit(needed)
		}
	})
}

// UntilSignal returns a context that ends at SIGTERM or SIGINT. After stop, a further signal ends
// the process at once.
func UntilSignal(parent context.Context) (ctx context.Context, stop context.CancelFunc) {
	ctx, cancel := signal.NotifyContext(parent, syscall.SIGTERM, syscall.SIGINT)
	context.AfterFunc(ctx, cancel)
	return ctx, cancel
}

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
		log.Warn("unsupported kernel; this version is older than any that was tested", "kernel", k, "oldest", oldestKernel)
	}
}

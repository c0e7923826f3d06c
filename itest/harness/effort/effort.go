// Package effort scales tests down for short runs (go test -short).
//
// CI runs each unit test at full size. Short runs serve "make test", which must be quick, and the
// race detector, which makes a test many times as expensive and finds a race in the first seeds.
package effort

import (
	"os/exec"
	"testing"
	"time"
)

// Seeds returns how many of n seeds or random steps to run: all of them, or in a short run a tenth,
// but at least two, because tests often choose between two variants by the seed's parity.
func Seeds(n uint64) uint64 {
	if testing.Short() {
		return min(n, max(2, n/10))
	}
	return n
}

// Watch returns for how much of d a test watches that nothing happens: all of it, or in a short run
// at most a minute. An idle hour of virtual time costs 15 s under the race detector.
func Watch(d time.Duration) time.Duration {
	if testing.Short() {
		return min(d, time.Minute)
	}
	return d
}

// Sequential skips an expensive test in a short run. The test must not depend on how goroutines
// interleave, and cheaper tests must run the same code.
func Sequential(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("an exhaustive sequential test, which runs without -short")
	}
}

// Slow skips a test that takes about a second or more in a short run. Unlike a Sequential test, it
// still runs under the race detector.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() && !raceEnabled {
		t.Skip("a slow test, which runs without -short")
	}
}

// Tools skips a test unless the programs are in PATH. The short tier has none of them, and the
// other tiers of CI count such a skip as a failure.
func Tools(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
}

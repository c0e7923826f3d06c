// Package effort scales tests down for short runs (go test -short).
//
// Short runs serve "make test", which must be quick, and the race detector, which makes a test many
// times as expensive and finds a race in the first seeds. The long tier runs all tests at full
// size.
package effort

import (
	"os"
	"os/exec"
	"testing"
	"time"
)

// SlowVariable is the environment variable that makes a short run include the Slow tests.
const SlowVariable = "PSTORAGE_TEST_SLOW"

// Short reports whether the test has to scale itself down. It notes that in the test's log.
func Short(t testing.TB) bool {
	t.Helper()
	if testing.Short() {
		t.Log("scaled down for a short run")
	}
	return testing.Short()
}

// Seeds returns how many of n seeds or random steps to run: all of them, or in a short run a tenth,
// but at least two, because tests often choose between two variants by the seed's parity.
func Seeds(t testing.TB, n uint64) uint64 {
	if n > 2 && Short(t) {
		return max(2, n/10)
	}
	return n
}

// Watch returns for how much of d a test watches that nothing happens: all of it, or in a short run
// at most a minute. An idle hour of virtual time costs 15 s under the race detector.
func Watch(t testing.TB, d time.Duration) time.Duration {
	if Short(t) {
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
// still runs in "make race".
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() && os.Getenv(SlowVariable) == "" {
		t.Skip("a slow test, which runs without -short")
	}
}

// Tools skips a test unless the programs are in PATH. The short tier has none of them, and the
// other tiers count such a skip as a failure.
func Tools(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
}

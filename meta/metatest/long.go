package metatest

import "testing"

// Long skips a test in a short run (go test -short), because its virtual time takes seconds of real
// time, and minutes under the race detector.
func Long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("too long for a short run")
	}
}

package sim

import "testing"

func TestARecoveredPanicFailsTheRun(t *testing.T) {
	for message, want := range map[string]bool{
		"assertion failed": true, "assertion failed in a request": true, "assertion failed in a job": true, "replica failed": false,
	} {
		failed := false
		trace := newTrace()
		trace.wrong = func(string, ...any) { failed = true }
		trace.logger("mds1").Error(message)
		if failed != want {
			t.Errorf("%q fails the run: %v, want %v", message, failed, want)
		}
	}
}

package polling

import (
	"testing"
	"time"
)

// alone clears the contention before and after the test.
func alone(t *testing.T) {
	cpuContention.until.Store(nil)
	t.Cleanup(func() { cpuContention.until.Store(nil) })
}

// TestNobodyStaysAwakeWhereOthersNeedTheProcessor: after one reader was interrupted, all readers
// sleep for a while.
func TestNobodyStaysAwakeWhereOthersNeedTheProcessor(t *testing.T) {
	alone(t)
	var r, other Reader
	clock := time.Unix(1, 0)
	if !r.again(clock) {
		t.Fatal("asleep at once")
	}
	clock = clock.Add(time.Millisecond) // another thread had the processor
	r.again(clock)
	r.Came()
	slept, _ := waits(t, &other, &clock, window/2, 100)
	if slept != 100 {
		t.Errorf("slept in %d of 100 waits", slept)
	}
	clock = clock.Add(contendedTime)
	if slept, _ := waits(t, &other, &clock, window/2, 100); slept != 0 {
		t.Errorf("later, slept in %d of 100 waits", slept)
	}
}

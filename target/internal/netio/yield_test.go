package netio

import (
	"testing"
	"time"
)

func TestNothingIsYieldedForAWhileAfterItTookLong(t *testing.T) {
	var y yielder
	clock, took, yields := time.Unix(1, 0), time.Duration(0), 0
	wake := func() int {
		before := yields
		y.woken(func() time.Time { return clock }, func() { yields++; clock = clock.Add(took) })
		return yields - before
	}
	for range 3 {
		if wake() != 1 {
			t.Fatal("a short yield ended yielding")
		}
	}
	took = longYield + 1
	if wake() != 1 {
		t.Fatal("no yield")
	}
	clock = clock.Add(yieldPause - 1)
	if wake() != 0 {
		t.Error("yielded again too soon after it had taken long")
	}
	clock = clock.Add(1)
	if wake() != 1 {
		t.Error("no yield after the pause")
	}
}

func TestYieldingAllocatesNothing(t *testing.T) {
	var y yielder
	if n := testing.AllocsPerRun(100, y.wake); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

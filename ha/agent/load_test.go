package agent

import (
	"testing"
	"time"
)

func TestLoadIsReadAsTheKernelWritesIt(t *testing.T) {
	if got := memoryFree("MemTotal:       100 kB\nMemAvailable:    7 kB\n"); got != 7<<10 {
		t.Errorf("free memory: %d", got)
	}
	if got := memoryFree("MemAvailable:"); got != 0 {
		t.Errorf("free memory of half a line: %d", got)
	}
	busy, all := processorTimes("cpu  1 2 3 40 50 6 7 8 900 900\ncpu0 1 1 1 1\n")
	if busy != 27 || all != 117 {
		t.Errorf("times: %d of %d, want 27 of 117", busy, all)
	}
	if l := NewLoad(nil)(); l.MemoryFree == 0 || l.Cpu <= 0 || l.Cpu > 1 {
		t.Errorf("this host: %v", l)
	}
}

func TestABurstDoesNotMakeAHostBusy(t *testing.T) {
	var r rate
	now, count := time.Unix(0, 0), uint64(7e6)
	look := func(times int, perSecond uint64) (rate uint64) {
		for range times {
			now, count = now.Add(loadInterval), count+5*perSecond
			rate = r.at(now, count)
		}
		return rate
	}
	if got := look(1, 1000); got != 0 {
		t.Errorf("%d at first", got)
	}
	if got := look(1, 1000); got > 200 {
		t.Errorf("%d after 5 seconds", got)
	}
	if got := look(40, 1000); got < 990 || got > 1000 {
		t.Errorf("%d in the end", got)
	}
	was := r.perSecond
	if count = 0; look(1, 0) != uint64(was) {
		t.Error("a volume that was closed counts")
	}
}

package polling

import (
	"runtime"
	"testing"
	"time"
)

// waits lets a reader wait n times for a message that arrives after the given time. It returns in
// how many waits the reader slept, and in how many it was awake for the whole window.
func waits(t *testing.T, r *Reader, clock *time.Time, after time.Duration, n int) (slept, vain int) {
	for range n {
		began := *clock
		for clock.Before(began.Add(after)) {
			if r.again(*clock) {
				*clock = clock.Add(time.Microsecond)
				continue
			}
			slept++
			if awake := clock.Sub(began); awake > window+time.Microsecond {
				t.Fatalf("awake for %v", awake)
			} else if awake > 0 {
				vain++
			}
			*clock = began.Add(after)
		}
		r.Came()
		if awake.Load() != 0 {
			t.Fatal("counted as awake after a read")
		}
	}
	return slept, vain
}

func TestAReaderStaysAwakeForWhatComesSoon(t *testing.T) {
	var r Reader
	clock := time.Unix(1, 0)
	if slept, _ := waits(t, &r, &clock, window/2, 1000); slept != 0 {
		t.Errorf("slept in %d of 1000 waits", slept)
	}
}

func TestAReaderSoonGivesUpOnASlowClient(t *testing.T) {
	var r Reader
	clock := time.Unix(1, 0)
	slept, vain := waits(t, &r, &clock, 10*window, 1000)
	if slept != 1000 || vain == 0 || vain > 1000/maxSkipped+6 {
		t.Errorf("slept in %d of 1000 waits, after having been awake in vain in %d", slept, vain)
	}
}

func TestAReaderStaysAwakeAgainWhenTheClientIsFastAgain(t *testing.T) {
	var r Reader
	clock := time.Unix(1, 0)
	waits(t, &r, &clock, 10*window, 1000)
	waits(t, &r, &clock, window/2, maxSkipped)
	if slept, _ := waits(t, &r, &clock, window/2, 1000); slept != 0 {
		t.Errorf("slept in %d of 1000 waits", slept)
	}
}

func TestNotAllReadersAreAwakeAtATime(t *testing.T) {
	some := max(1, runtime.GOMAXPROCS(0)/2)
	readers := make([]Reader, some+1)
	clock := time.Unix(1, 0)
	for i := range readers {
		if readers[i].again(clock) != (i < some) {
			t.Errorf("reader %d of at most %d", i+1, some)
		}
	}
	readers[0].Came()
	if !readers[some].again(clock) {
		t.Error("the place of a reader that has read was not free")
	}
	for i := range readers {
		readers[i].Came()
	}
	if n := awake.Load(); n != 0 {
		t.Errorf("%d are counted as awake", n)
	}
}

package ha

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitedAndMissedServersAreProbedInALargeCluster(t *testing.T) {
	s := storage{up: map[uint32]string{}, stalls: map[string]stall{"t": {awaited: []string{"", "cs998"}}}}
	for id := range uint32(1000) {
		s.up[id] = fmt.Sprint("cs", id)
	}
	if got := s.serversToProbe(); len(got) != maxProbed+1 || !slices.Contains(got, "cs998") {
		t.Errorf("during a stall: %q", got)
	}
	s.stalls, s.reaches = nil, map[route]reach{{to: "cs0"}: {works: true}, {to: "cs998"}: {}, {to: "down"}: {}}
	if got := s.serversToProbe(); !slices.Equal(got, []string{"cs998"}) {
		t.Errorf("after the stall: %q", got)
	}
}

func TestAStallContinuesThroughARetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s storage
		for second, age := range []time.Duration{2, 3, 4, 0, 0, 2, 0, 0, 0, 0, 2} {
			current := map[string]stall{}
			if age > 0 {
				current["t"] = stall{age: age * time.Second, lastSeen: time.Now()}
			}
			if s.noteStalls(current); s.isStalled("t") != (second == 5) {
				t.Errorf("after %d s: %+v", second, s.stalls)
			}
			time.Sleep(time.Second)
		}
	})
}

package packing

import (
	"strings"
	"testing"
)

func TestTheBatchOfMovesFollowsTheServers(t *testing.T) {
	for _, speed := range []int{90, 900} { // moves between two searches
		var m mover
		backlog, moved := 0, 0
		for range 100 {
			m.resizeBatch(backlog == 0)
			m.filled, backlog = true, backlog+m.batch
			done := min(backlog, speed)
			if backlog, moved = backlog-done, moved+done; backlog > speed {
				t.Fatalf("%d moves wait at speed %d", backlog, speed)
			}
		}
		if moved < 75*speed {
			t.Errorf("%d moves in 100 searches at speed %d", moved, speed)
		}
	}
}

func TestDamagedShardsCountAsReadableUntilAReadFails(t *testing.T) {
	for _, c := range []struct {
		pack         repair
		failed       bool
		code, advice string
	}{
		{repair{spare: -1, patchy: true}, false, "shards-missing", ""},
		{repair{spare: -1, patchy: true}, true, "shards-unavailable", "check the disks"},
		{repair{spare: -1}, false, "shards-unavailable", "check the disks"},
		{repair{spare: -1, down: true}, false, "shards-unavailable", "start"},
		{repair{spare: 1, patchy: true}, true, "shards-missing", ""},
	} {
		got := redundancy{}.add(c.pack, c.failed).add(repair{spare: 1, down: true}, false).condition()
		if got.Code.String() != c.code || !strings.HasPrefix(got.Advice, c.advice) {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

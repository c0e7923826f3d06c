package packing

import "testing"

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

package daemon

import (
	"math"
	"testing"

	"pstorage/blockstore"
)

func TestADaemonKnowsItsClientsOfEarlierBoots(t *testing.T) {
	dir := t.TempDir()
	for boot := range byte(maxClients + 2) {
		ended := predecessors(dir, blockstore.Identity{ID: [16]byte{boot}, Incarnation: 3}, "h")
		if len(ended) != min(int(boot)+1, maxClients) {
			t.Fatalf("boot %d: %v", boot, ended)
		}
		for _, c := range ended {
			if want := map[bool]uint64{true: 2, false: math.MaxUint64}[c.Id[0] == boot]; c.Incarnation != want {
				t.Errorf("boot %d: %v, want incarnation %d", boot, c, want)
			}
		}
	}
}

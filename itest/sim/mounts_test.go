package sim

import (
	"os"
	"slices"
	"testing"
	"time"
)

// runMounts runs seeds with several mounts, and fails unless some kinds of events have occurred. A
// short run may miss a fault, so it adds a few seeds if needed, except when one is replayed.
func runMounts(t *testing.T, usual int, faults []Fault, events ...string) {
	const maxExtraSeeds = 8
	done := map[string]int{}
	run := func(seed uint64) {
		r := Run(t, Options{Seed: seed, Mounts: true, Faults: faults, Brief: true, Time: 20 * time.Second})
		report(t, seed, r)
		for kind, n := range r.Done {
			done[kind] += n
		}
		events = slices.DeleteFunc(events, func(kind string) bool { return done[kind] > 0 })
	}
	for _, seed := range seeds(t, usual) {
		run(seed)
	}
	for extra := 1; len(events) > 0 && os.Getenv("SEED") == ""; extra++ {
		if extra > maxExtraSeeds {
			t.Fatalf("%q did not occur: %v", events, done)
		}
		run(uint64(usual + extra))
	}
	t.Logf("done: %v", done)
}

func TestMountsEqualTheirModel(t *testing.T) {
	runMounts(t, 1, nil, "write", "append", "truncate", "punch", "read", "commit")
}

func TestMountsKeepAcknowledgedWritesThroughHangsAndLostReplies(t *testing.T) {
	runMounts(t, 1, slices.Concat(MountFaults, MountFaults, MountFaults, ClientFaults), "commit", "lost reply")
}

func TestMountsKeepAcknowledgedWritesThroughAllFaults(t *testing.T) {
	runMounts(t, 1, slices.Concat(MountFaults, MountFaults, ClientFaults, FullFaults, FullFaults, MetaFaults, ServerFaults, NetworkFaults), "commit")
}

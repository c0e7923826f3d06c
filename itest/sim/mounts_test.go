package sim

import (
	"slices"
	"testing"
	"time"
)

// runMounts runs seeds with several mounts, and fails unless some kinds of events have occurred.
func runMounts(t *testing.T, usual int, faults []Fault, events ...string) {
	done := map[string]int{}
	list := seeds(t, usual)
	for _, seed := range list {
		r := Run(t, Options{Seed: seed, Mounts: true, Faults: faults, Brief: true, Time: 20 * time.Second})
		report(t, seed, r)
		for kind, n := range r.Done {
			done[kind] += n
		}
	}
	t.Logf("done: %v", done)
	for _, kind := range events {
		if done[kind] == 0 && len(list) > usual {
			t.Errorf("no %s in %d runs", kind, len(list))
		}
	}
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

package sim

import (
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
)

// seeds returns the seeds to run. In the environment, SEED=N selects one seed, SEEDS=N the first N,
// and SKIP=M leaves out the first M of them, so that several processes can share a large number. By
// default there are usual seeds and the pinned ones of past failures, or one seed in a short run.
func seeds(t *testing.T, usual int, pinned ...uint64) (list []uint64) {
	if n, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64); err == nil {
		return []uint64{n}
	}
	if n, err := strconv.Atoi(os.Getenv("SEEDS")); err == nil {
		usual = n
	} else if usual+len(pinned) > 1 && effort.Short(t) {
		usual = 1
	} else {
		list = pinned
	}
	skipped, _ := strconv.Atoi(os.Getenv("SKIP"))
	for i := skipped; i < usual; i++ {
		list = append(list, uint64(i+1))
	}
	return list
}

// report fails the test with the findings of a run.
func report(t *testing.T, seed uint64, r Result) {
	t.Helper()
	if len(r.Wrong) == 0 {
		return
	}
	for _, w := range r.Wrong[:min(len(r.Wrong), 5)] {
		t.Errorf("seed %d: %s", seed, w)
	}
	t.Fatalf("%d findings; the last events:\n%s", len(r.Wrong), r.Trace)
}

func TestWithoutFaultsNothingIsLost(t *testing.T) {
	effort.Slow(t)
	reads, writes, runs := 0, 0, seeds(t, 3)
	for _, seed := range runs {
		r := Run(t, Options{Seed: seed, Snapshots: true})
		report(t, seed, r)
		reads, writes = reads+r.Reads, writes+r.Writes
	}
	if least := 300 * len(runs); reads < least || writes < least { // a single run may have fewer
		t.Errorf("only %d reads and %d writes in %d runs", reads, writes, len(runs))
	}
}

func TestEveryPromiseHoldsThroughFaults(t *testing.T) {
	void := 0
	for _, seed := range seeds(t, 10) {
		r := Run(t, Options{Seed: seed, Faults: Faults, Journals: seed%2 == 1})
		report(t, seed, r)
		if r.Void {
			void++
		}
	}
	if all := len(seeds(t, 10)); void > all/4+1 {
		t.Errorf("%d runs of %d went beyond what can be judged", void, all)
	}
}

func TestSnapshotsHoldThroughFaults(t *testing.T) {
	effort.Slow(t)
	faults := slices.Concat(ServerFaults, PowerFaults, NetworkFaults, MetaFaults, ClientFaults)
	for _, seed := range seeds(t, 4) {
		report(t, seed, Run(t, Options{Seed: seed, Faults: faults, Snapshots: true}))
	}
}

// Writes wait for space while snapshots are taken, and clients and servers come and go.
func TestEveryPromiseHoldsWhileDisksAreFull(t *testing.T) {
	effort.Slow(t)
	faults := slices.Concat(FullFaults, FullFaults, ServerFaults, ClientFaults)
	for _, seed := range seeds(t, 3) {
		report(t, seed, Run(t, Options{Seed: seed, Faults: faults, Snapshots: true}))
	}
}

func TestClonesHoldThroughFaults(t *testing.T) {
	for _, faults := range [][]Fault{nil, slices.Concat(ServerFaults, PowerFaults, NetworkFaults, MetaFaults, ClientFaults)} {
		for _, seed := range seeds(t, 3) {
			report(t, seed, Run(t, Options{Seed: seed, Faults: faults, Snapshots: true, Clones: true}))
		}
	}
}

// TestTreesOfVolumesEqualTheirModel runs random operations on volumes, their snapshots and clones.
func TestTreesOfVolumesEqualTheirModel(t *testing.T) {
	done := map[string]int{}
	for _, seed := range seeds(t, 5) {
		r := Run(t, Options{Seed: seed, Operations: 200})
		report(t, seed, r)
		for kind, n := range r.Done {
			done[kind] += n
		}
	}
	t.Logf("done: %v", done)
	for _, o := range kinds {
		if done[o.name] == 0 && len(seeds(t, 5)) >= 5 {
			t.Errorf("none of the %s came about", o.name)
		}
	}
}

// TestTreesOfVolumesHoldThroughFaults does the same with faults. Most seeds have fewer faults than
// other runs, so that more of the operations come about.
func TestTreesOfVolumesHoldThroughFaults(t *testing.T) {
	effort.Slow(t)
	faults := slices.Concat(ServerFaults, PowerFaults, NetworkFaults, MetaFaults, ClientFaults)
	for _, seed := range seeds(t, 2) {
		o := Options{Seed: seed, Operations: 200, Faults: faults, Journals: seed%2 == 0}
		if seed%4 > 0 {
			o.Gap = 4 * time.Second
		}
		r := Run(t, o)
		report(t, seed, r)
		t.Logf("seed %d: %d faults in %v; done: %v", seed, r.Faults, r.Virtual, r.Done)
	}
}

// TestEveryPromiseHoldsWhileServersAreReplaced releases chunk servers, changes journals, removes
// metadata servers, and recovers the cluster from the last one.
func TestEveryPromiseHoldsWhileServersAreReplaced(t *testing.T) {
	effort.Slow(t)
	faults := slices.Concat(FleetFaults, LostMetaFaults, JournalFaults, ServerFaults, PowerFaults, NetworkFaults, ClientFaults)
	for _, seed := range seeds(t, 2) {
		report(t, seed, Run(t, Options{Seed: seed, Faults: faults, Snapshots: true, Clones: true, Journals: true}))
	}
}

// TestChunkServersKnowWhatRecoveredMetadataLack recovers the cluster from a metadata server that
// was behind (R13).
func TestChunkServersKnowWhatRecoveredMetadataLack(t *testing.T) {
	effort.Slow(t)
	faults := slices.Concat(BehindFaults, BehindFaults, ServerFaults, NetworkFaults, ClientFaults)
	for _, seed := range seeds(t, 3) {
		report(t, seed, Run(t, Options{Seed: seed, Faults: faults}))
	}
}

// TestMetadataServersThatForgetWaitForOthers restores a metadata server from an older copy, time
// and again (R14).
func TestMetadataServersThatForgetWaitForOthers(t *testing.T) {
	effort.Slow(t)
	faults := slices.Concat(ForgetFaults, ForgetFaults, ServerFaults, NetworkFaults, ClientFaults)
	const hiddenDeath = 191740545294 // a partition hides the leader's death from the chunk servers
	for _, seed := range seeds(t, 3, hiddenDeath) {
		report(t, seed, Run(t, Options{Seed: seed, Faults: faults}))
	}
}

// TestWhatClientsLeaveIsTakenOver lets no client come back: recovery has to reconcile the replicas,
// and rebuild missing ones (R7).
func TestWhatClientsLeaveIsTakenOver(t *testing.T) {
	effort.Slow(t)
	faults := slices.Concat(ServerFaults, PowerFaults, NetworkFaults, MetaFaults, ClientFaults) // no disk faults, as no client would read damaged blocks
	for _, seed := range seeds(t, 4) {
		report(t, seed, Run(t, Options{Seed: seed, Faults: faults, Time: 30 * time.Second, Abandoned: true}))
	}
}

func TestEveryPromiseHoldsThroughFaultsOfOneKind(t *testing.T) {
	effort.Slow(t)
	for name, faults := range map[string][]Fault{"servers": ServerFaults, "power": PowerFaults, "network": NetworkFaults, "disks": DiskFaults,
		"metadata": MetaFaults, "clients": ClientFaults} {
		t.Run(name, func(t *testing.T) {
			for _, seed := range seeds(t, 1) {
				report(t, seed, Run(t, Options{Seed: seed, Faults: faults}))
			}
		})
	}
}

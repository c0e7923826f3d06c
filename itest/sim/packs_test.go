package sim

import (
	"slices"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
)

// runPacked runs seeds while all volumes are converted back and forth.
func runPacked(t *testing.T, usual int, options func(seed uint64) Options) {
	orders := map[string]int{}
	for _, seed := range seeds(t, usual) {
		o := options(seed)
		o.Seed, o.Packs = seed, true
		r := Run(t, o)
		report(t, seed, r)
		for kind, n := range r.Orders {
			orders[kind] += n
		}
	}
	t.Logf("orders: %v", orders)
	if len(seeds(t, usual)) >= 3 && (orders["adopt"] == 0 || orders["unpack"] == 0) {
		t.Errorf("no chunk was converted in both directions: %v", orders)
	}
}

func TestPackedTreesEqualTheirModel(t *testing.T) {
	runPacked(t, 3, func(uint64) Options { return Options{Operations: 200} })
}

func TestPacksHoldThroughFaults(t *testing.T) {
	effort.Slow(t)
	runPacked(t, 3, func(seed uint64) Options {
		return Options{Faults: Faults, Journals: seed%2 == 1, Gap: time.Duration(1+seed%3) * faultGap}
	})
}

func TestPackedTreesHoldThroughFaults(t *testing.T) {
	effort.Slow(t)
	faults := slices.Concat(ServerFaults, PowerFaults, NetworkFaults, MetaFaults, ClientFaults)
	runPacked(t, 2, func(seed uint64) Options {
		return Options{Operations: 200, Faults: faults, Journals: seed%2 == 0, Gap: 4 * time.Second}
	})
}

func TestPacksHoldWhileServersAreReplaced(t *testing.T) {
	effort.Slow(t)
	faults := slices.Concat(FleetFaults, LostMetaFaults, JournalFaults, ServerFaults, PowerFaults, ClientFaults)
	runPacked(t, 2, func(uint64) Options {
		return Options{Faults: faults, Snapshots: true, Clones: true, Journals: true, Scrubs: true, Gap: 4 * time.Second}
	})
}

func TestPacksAreFoundAfterMetadataRecovery(t *testing.T) {
	effort.Slow(t)
	runPacked(t, 2, func(uint64) Options {
		return Options{Faults: slices.Concat(BehindFaults, BehindFaults, ServerFaults, ClientFaults), Gap: 6 * time.Second}
	})
}

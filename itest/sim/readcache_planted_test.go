package sim

import (
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/rules"
)

// TestEachRuleOfTheCacheIsNeededInACrowd shows that random runs find a bug of the cache,
// without a script.
func TestEachRuleOfTheCacheIsNeededInACrowd(t *testing.T) {
	effort.Slow(t)
	const maxSeeds = 30
	for _, rule := range []rules.Set{rules.CacheWrite, rules.CacheEpoch} {
		var found []string
		for seed := uint64(1); seed <= maxSeeds && len(found) == 0; seed++ {
			found = Run(t, Options{Seed: seed, Caches: true, LeftOut: rule, Brief: true, Time: 2 * time.Minute}).Wrong
			t.Logf("without %v, seed %d: %d findings", rule, seed, len(found))
		}
		if len(found) == 0 {
			t.Errorf("without %v nothing was found", rule)
		}
	}
}

package packs

import (
	"math/rand/v2"
	"testing"

	"pstorage/itest/model/search"
)

func TestEveryReadIsRightWithAllRules(t *testing.T) {
	for _, c := range Cases() {
		t.Run(c.Name, func(t *testing.T) {
			t.Parallel()
			r := search.Run(&Model{Bounds: c.Bounds}, search.Options{})
			if r.Violation != "" || !r.Complete {
				t.Errorf("%s after %q", r.Violation, r.Trace)
			}
			t.Logf("%d states", r.States)
		})
	}
}

func TestEachRuleIsNeeded(t *testing.T) {
	needed := map[Rule]bool{}
	for _, c := range Cases() {
		for _, rule := range c.Needs {
			needed[rule] = true
			t.Run(rule.String(), func(t *testing.T) {
				t.Parallel()
				r := search.Run(&Model{Bounds: c.Bounds, Without: rule}, search.Options{})
				if r.Violation == "" {
					t.Errorf("nothing goes wrong in %d states without it: %s", r.States, rule.Without())
				}
				t.Logf("%s, %d states: %q", r.Violation, r.States, r.Trace)
			})
		}
	}
	for _, rule := range Rules() {
		if !needed[rule] {
			t.Errorf("no case needs %v", rule)
		}
	}
}

// The cases combine only a few kinds of events. Random runs combine all of them.
func TestRandomRunsWithAllEventsFindNothing(t *testing.T) {
	t.Parallel()
	var steps []search.Step[state]
	for seed := range uint64(20_000) {
		random := rand.New(rand.NewPCG(seed, 0))
		upTo := func(n uint) uint8 { return uint8(random.UintN(n + 1)) }
		m := &Model{Bounds: Bounds{Start: Start(upTo(2)), Writes: maxWrites, Packs: maxPacks, Unpacks: upTo(2), Snapshots: 1, Deletions: upTo(1),
			Crashes: upTo(1), PowerCuts: upTo(1), Drops: upTo(1), Rebuilds: 1, Losses: upTo(3) / 3, Restores: upTo(1),
			Comparisons: upTo(maxComparisons), Partial: true, Direct: true}}
		s := m.Start()
		var trace []search.Label
		for range 100 {
			if steps = m.Steps(&s, steps[:0]); len(steps) == 0 {
				break
			}
			step := steps[random.IntN(len(steps))]
			s, trace = step.Next, append(trace, step.Label)
			if why := m.Violation(&s); why != "" {
				t.Fatalf("%+v: %s after %q", m.Bounds, why, trace)
			}
		}
	}
}

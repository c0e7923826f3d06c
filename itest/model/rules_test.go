package main

import (
	"testing"

	"pstorage/itest/model/replication"
	"pstorage/itest/model/search"
)

// cases have bounds that are small enough to explore all states, and large enough to show the need
// for the named rules.
var cases = []struct {
	name   string
	bounds replication.Bounds
	needs  []replication.Rule
}{
	{"one holder", replication.Bounds{Holders: 2, Leases: 1, Writes: 2, Drops: 1}, []replication.Rule{replication.R2session, replication.R4commit}},
	{"two holders", replication.Bounds{Holders: 2, Leases: 2, Writes: 1, Drops: 1},
		[]replication.Rule{replication.R5fence, replication.R5reconcile}},
	{"two holders and a crash", replication.Bounds{Holders: 2, Leases: 2, Writes: 1, Crashes: 1, Drops: 1},
		[]replication.Rule{replication.R5perchunk, replication.R5open}},
	{"a crash and a power cut", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Crashes: 1, Power: 1, Drops: 1},
		[]replication.Rule{replication.R6unverified, replication.R6stale}},
	{"two crashes and a power cut", replication.Bounds{Holders: 2, Leases: 1, Writes: 2, Crashes: 2, Power: 1, Drops: 1},
		[]replication.Rule{replication.R4lastgood, replication.R6confirm, replication.R6prefer}},
	{"torn blocks", replication.Bounds{Holders: 2, Leases: 1, Writes: 2, Crashes: 1, Power: 1, Torn: true},
		[]replication.Rule{replication.R6copy}},
	{"damage and crashes", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Crashes: 2, Rots: 1, Drops: 1},
		[]replication.Rule{replication.R6other}},
	{"lost files", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Crashes: 1, Power: 1, Erasures: 2, Losses: true},
		[]replication.Rule{replication.R6last, replication.R6salvage}},
	{"damage beside an absent member", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Power: 2, Rots: 1},
		[]replication.Rule{replication.R6trial}},
	{"torn and damaged blocks beside an absent member", replication.Bounds{Holders: 2, Leases: 1, Writes: 2, Power: 2, Rots: 1, TornCuts: true}, nil},
	{"an absent member of three", replication.Bounds{Holders: 3, Leases: 1, Writes: 1, Power: 3},
		[]replication.Rule{replication.R6leave}},
	{"catching up", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Power: 3, Losses: true, CatchUps: true},
		[]replication.Rule{replication.R6keep, replication.R6renew, replication.R6compare}},
	{"catching up with two holders", replication.Bounds{Holders: 2, Leases: 2, Writes: 1, Crashes: 1, Power: 1, CatchUps: true}, nil},
	{"catching up with three members", replication.Bounds{Holders: 3, Leases: 1, Writes: 1, Power: 3, CatchUps: true}, nil},
	{"catching up with journals", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Power: 3, Journal: true, CatchUps: true}, nil},
	{"catching up with torn and damaged blocks", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Power: 2, Rots: 1, TornCuts: true, CatchUps: true}, nil},
	{"catching up and a snapshot", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Power: 2, Snapshots: true, Losses: true, CatchUps: true},
		[]replication.Rule{replication.R11verified}},
	{"a rebuild", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Rebuilds: 1, Drops: 1},
		[]replication.Rule{replication.R2version, replication.R4acks, replication.R7prepare, replication.R7bump, replication.R7fresh}},
	{"a rebuild while a member is down", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Crashes: 1, Rebuilds: 1, Copies: true, Replaces: true}, nil},
	{"a rebuild and two holders", replication.Bounds{Holders: 2, Leases: 2, Writes: 1, Rebuilds: 1, Copies: true},
		[]replication.Rule{replication.R7lease, replication.R7unwritten}},
	{"a rebuild, two holders and a drop", replication.Bounds{Holders: 2, Leases: 2, Writes: 1, Rebuilds: 1, Drops: 1, Copies: true},
		[]replication.Rule{replication.R7open, replication.R7clean}},
	{"a takeover", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Takeovers: 1, Drops: 1},
		[]replication.Rule{replication.R7takeover}},
	{"a takeover and a crash", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Takeovers: 1, Crashes: 1}, nil},
	{"a takeover and a rebuild", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Takeovers: 1, Rebuilds: 1, Drops: 1}, nil},
	{"a takeover and two holders", replication.Bounds{Holders: 2, Leases: 2, Writes: 1, Takeovers: 1, Drops: 1}, nil},
	{"a rebuild and a power cut", replication.Bounds{Holders: 1, Former: 1, Leases: 1, Writes: 1, Power: 1, Rebuilds: 1, Drops: 1, Copies: true},
		[]replication.Rule{replication.R7source}},
	{"a sync that fails", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Power: 2, Failures: 1, Drops: 1},
		[]replication.Rule{replication.R8sync, replication.R9dirty, replication.R9drop}},
	{"flushes of two holders", replication.Bounds{Holders: 2, Leases: 2, Writes: 1, Power: 2},
		[]replication.Rule{replication.R9holder}},
	{"flushes that skip servers", replication.Bounds{Holders: 2, Leases: 2, Writes: 1, Power: 2, Skips: true},
		[]replication.Rule{replication.R9absent}},
	{"flushes after crashes", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Crashes: 2, Power: 2},
		[]replication.Rule{replication.R9unverified}},
	{"flushes after lost power", replication.Bounds{Holders: 2, Leases: 1, Writes: 2, Power: 2, Losses: true},
		[]replication.Rule{replication.R9loss}},
	{"flushes before verification", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Crashes: 1, Power: 2, Losses: true},
		[]replication.Rule{replication.R9early}},
	{"damage", replication.Bounds{Holders: 2, Leases: 1, Writes: 2, Rots: 1, Drops: 1},
		[]replication.Rule{replication.R10verify, replication.R10fresh}},
	{"damage and a rebuild", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Rots: 1, Rebuilds: 1, Drops: 1},
		[]replication.Rule{replication.R10base}},
	{"damage of the only replica", replication.Bounds{Holders: 2, Leases: 1, Writes: 2, Crashes: 1, Rots: 1, Drops: 1, GiveUps: 1},
		[]replication.Rule{replication.R10former, replication.R10lost}},
	{"damage of the only replica and a rebuild", replication.Bounds{Holders: 1, Former: 1, Leases: 1, Writes: 1, Rots: 1, Rebuilds: 1, Drops: 1, GiveUps: 1}, nil},
	{"damage of all replicas", replication.Bounds{Holders: 2, Leases: 1, Writes: 2, Crashes: 1, Rots: 2, Drops: 1, GiveUps: 1}, nil},
	{"damage of the only replica and power cuts", replication.Bounds{Holders: 1, Former: 1, Leases: 1, Writes: 1, Rots: 1, Power: 2, GiveUps: 1}, nil},
	{"a snapshot", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Power: 1, Snapshots: true, Drops: 1},
		[]replication.Rule{replication.R11flush, replication.R11wait, replication.R11loss}},
	{"a snapshot and two holders", replication.Bounds{Holders: 2, Leases: 2, Writes: 1, Power: 1, Snapshots: true}, nil},
	{"a snapshot and a rebuild", replication.Bounds{Holders: 1, Former: 1, Leases: 1, Writes: 1, Power: 1, Rebuilds: 1, Snapshots: true}, nil},
	{"restored metadata", replication.Bounds{Holders: 2, Leases: 2, Writes: 2, Drops: 1, Restores: 1},
		[]replication.Rule{replication.R13heard, replication.R13behind}},
	{"restored metadata and a rebuild before", replication.Bounds{Holders: 1, Former: 1, Leases: 2, Writes: 1, Drops: 1, Rebuilds: 1, Restores: 1},
		[]replication.Rule{replication.R13found}},
	{"restored metadata and a crash", replication.Bounds{Holders: 2, Leases: 2, Writes: 1, Crashes: 1, Drops: 1, Restores: 1}, nil},
	{"a sweep", replication.Bounds{Holders: 1, Former: 1, Leases: 1, Writes: 1, Sweeps: 1, Rebuilds: 1, Drops: 1},
		[]replication.Rule{replication.R12forget, replication.R12prepare}},
	{"journals and power cuts", replication.Bounds{Holders: 2, Leases: 1, Writes: 1, Power: 2, Journal: true},
		[]replication.Rule{replication.Jreplay, replication.Jcheckpoint}},
	{"writes that bypass journals", replication.Bounds{Holders: 1, Leases: 1, Writes: 2, Power: 2, Journal: true, Bypass: true},
		[]replication.Rule{replication.Jbypass, replication.Jflush}},
	{"journals and two holders", replication.Bounds{Holders: 2, Leases: 2, Writes: 1, Power: 2, Journal: true},
		[]replication.Rule{replication.Jcopy}},
	{"journals and a rebuild", replication.Bounds{Holders: 1, Former: 1, Leases: 1, Crashes: 1, Rebuilds: 1, Drops: 1, Journal: true},
		[]replication.Rule{replication.Jstale}},
}

func TestTheTrialAssumesThatTwoDisksDoNotDamageABlockAlike(t *testing.T) {
	bounds := replication.Bounds{Holders: 3, Leases: 1, Writes: 1, Power: 3, Rots: 2, RotsAlike: true}
	if r := search.Run(&replication.Model{Bounds: bounds}, search.Options{}); r.Violation == "" {
		t.Errorf("nothing goes wrong in %d states", r.States)
	}
}

func TestNothingGoesWrongWithAllRules(t *testing.T) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := search.Run(&replication.Model{Bounds: c.bounds}, search.Options{})
			if r.Violation != "" || !r.Complete {
				t.Errorf("%s\n%q", r.Violation, r.Trace)
			}
			t.Logf("%d states, %d steps deep", r.States, r.Depth)
		})
	}
}

func TestEveryRuleIsNeeded(t *testing.T) {
	for _, c := range cases {
		for _, rule := range c.needs {
			t.Run(rule.String(), func(t *testing.T) {
				t.Parallel()
				r := search.Run(&replication.Model{Bounds: c.bounds, Without: rule}, search.Options{})
				if r.Violation == "" {
					t.Errorf("nothing goes wrong in %d states of %s although %s", r.States, c.name, rule.Without())
				}
				t.Logf("%d states, %d steps: %s", r.States, len(r.Trace), r.Violation)
			})
		}
	}
}

func TestEveryRuleIsLeftOutInSomeCase(t *testing.T) {
	known := map[replication.Rule]int{}
	for _, c := range cases {
		for _, rule := range c.needs {
			known[rule]++
		}
	}
	for _, rule := range replication.Rules() {
		if known[rule] != 1 {
			t.Errorf("%d cases leave out %s", known[rule], rule)
		}
	}
}

package sim

import (
	"strings"
	"testing"

	"pstorage/meta/rules"
)

// TestEachRuleLeftOutIsNoticed leaves each rule out of the real code, and runs seeds until a run
// finds something.
func TestEachRuleLeftOutIsNoticed(t *testing.T) {
	for _, b := range bugs {
		t.Run(b.rule.String(), func(t *testing.T) { b.plant(t) })
	}
}

// maxSeeds is the number of seeds after which a planted bug counts as not found.
const maxSeeds = 5

func (b *planted) plant(t *testing.T) {
	for seed := range uint64(maxSeeds) {
		r, err := perform(t, seed+1, b.rule, b.script)
		if len(r.Wrong) > 0 {
			what, _, _ := strings.Cut(r.Wrong[0], "\n")
			t.Logf("| %s | %s | %d | %s |", b.rule, b.bug, seed+1, what)
			return
		}
		if err != nil {
			t.Logf("seed %d: the script did not complete: %v", seed+1, err)
		}
	}
	t.Errorf("%s: %s: not noticed within %d seeds", b.rule, b.bug, maxSeeds)
}

// TestNobodyReadsWhatAMachineWasSetBackTo runs each kind of reader after a machine was set back,
// with the rule and without.
func TestNobodyReadsWhatAMachineWasSetBackTo(t *testing.T) {
	for name, read := range afterRevert {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, reverted(read))
			b := planted{rules.R6revert, name, reverted(read)}
			b.plant(t)
		})
	}
}

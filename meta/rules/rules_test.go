package rules

import "testing"

func TestEachRuleHasAName(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range All() {
		if name := r.String(); name == "" || seen[name] {
			t.Errorf("rule %b: %q", r, name)
		}
		seen[r.String()] = true
		if r.Has(r) != CanLeaveOut || Set(0).Has(r) {
			t.Errorf("rule %v is left out: %v; of a build that can: %v", r, r.Has(r), CanLeaveOut)
		}
		for _, other := range All() {
			if other != r && r.Has(other) {
				t.Errorf("leaving out %v also leaves out %v", r, other)
			}
		}
	}
	if want := len(names) + len(packNames); len(seen) != want {
		t.Errorf("%d rules, %d names", len(seen), want)
	}
}

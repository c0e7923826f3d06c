package former

import (
	"testing"

	"pstorage/itest/model/search"
)

func TestAFormerMemberServesOnlyWhatItHasCompletely(t *testing.T) {
	r := search.Run(&Model{}, search.Options{})
	if r.Violation != "" || !r.Complete {
		t.Errorf("%s after %q", r.Violation, r.Trace)
	}
	t.Logf("%d states", r.States)
}

func TestEachRuleIsNeeded(t *testing.T) {
	for _, rule := range Rules() {
		r := search.Run(&Model{Without: rule}, search.Options{})
		if r.Violation == "" {
			t.Errorf("nothing goes wrong in %d states without %v: %s", r.States, rule, rule.Without())
		}
		t.Logf("%v: %q", rule, r.Trace)
	}
}

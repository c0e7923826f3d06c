package entry

import (
	"testing"

	"pstorage/itest/model/search"
)

func TestNothingIsLostAfterACrashAtAnyStep(t *testing.T) {
	r := search.Run(&Model{}, search.Options{})
	if r.Violation != "" || !r.Complete {
		t.Errorf("%s after %q", r.Violation, r.Trace)
	}
	t.Logf("%d states", r.States)
}

func TestEachRuleIsNeeded(t *testing.T) {
	for _, rule := range Rules() {
		t.Run(rule.String(), func(t *testing.T) {
			r := search.Run(&Model{Without: rule}, search.Options{})
			if r.Violation == "" {
				t.Errorf("nothing goes wrong in %d states without it: %s", r.States, rule.Without())
			}
			t.Logf("%s, %d states: %q", r.Violation, r.States, r.Trace)
		})
	}
}

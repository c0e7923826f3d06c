package nvme

import "testing"

func TestAnAbandonedWriteLandsWithoutItsRule(t *testing.T) {
	for rule, script := range abandonedWrites {
		if !script(t, rule) {
			t.Errorf("without %v nothing was found", rule)
		}
	}
}

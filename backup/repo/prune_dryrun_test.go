package repo

import (
	"strings"
	"sync"
	"testing"
)

func TestADryRunOnlyReadsAndToleratesAnotherPrune(t *testing.T) {
	f := newFixture(t)
	old, recent := twoGenerations(f)
	f.delete(old)
	var prune sync.Once
	reader := f.through(func(method, key string, send func() error) error {
		if method == "put" || method == "delete" {
			t.Errorf("the dry run sent %s %s", method, key)
		}
		if method == "get" && strings.HasPrefix(key, trashDir) { // removes the pin that was just listed
			prune.Do(func() {
				if _, err := f.Prune(t.Context(), PruneOptions{}); err != nil {
					t.Errorf("the prune during the dry run: %v", err)
				}
			})
		}
		return send()
	})
	_, err := reader.Prune(t.Context(), PruneOptions{Grace: DefaultGrace, DryRun: true})
	f.ok(err)
	if pins, _ := f.objects(trashDir); len(pins) > 0 {
		t.Errorf("the other prune has left %q", pins)
	}
	f.restores(recent)
}

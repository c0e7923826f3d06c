package backupops

import (
	"slices"
	"strings"
	"testing"

	"pstorage/admin/views"
	"pstorage/backup/repo"
)

func TestVolumesThatMissedRunsOfTheirScheduleCountAsDeleted(t *testing.T) {
	w := newWorld(t)
	for _, b := range []struct {
		volume, schedule string
		hour             uint64
	}{
		{"weekly", "other", 0}, {"manual", "", 0},
		{"gone", "nightly", 0}, {"live", "nightly", 1},
		{"slow", "nightly", 24}, {"live", "nightly", 25},
		{"live", "nightly", 49}, // the cluster is lost during this run
	} {
		w.counter = b.hour * 60 // minutes
		w.store(repo.Description{Volume: b.volume}, Metadata{Version: 1, ClusterID: "c", UUID: b.volume, Schedule: b.schedule}, nil)
	}
	p, err := w.PlanRestoreAll(t.Context(), "", false)
	w.must(err)
	if _, err := p.Omit([]string{"liv"}, false); err == nil {
		t.Error("a path that matches nothing is accepted")
	}
	warnings, err := p.Omit([]string{"manual"}, true)
	w.must(err)
	left := slices.Sorted(slices.Values(views.Map(p.Chosen, func(b *repo.Backup) string { return b.Volume })))
	if !slices.Equal(left, []string{"live", "slow", "weekly"}) || len(warnings) != 1 || !strings.HasSuffix(warnings[0], ": gone") {
		t.Errorf("%q, %q", left, warnings)
	}
}

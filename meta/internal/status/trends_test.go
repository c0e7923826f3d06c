package status

import (
	"slices"
	"testing"

	"pstorage/meta/chunks/recovery"
	"pstorage/meta/monitoring/events"
)

func TestARebuildThatEndsDuringALookIsReported(t *testing.T) {
	var tr Trends
	var codes []string
	for _, look := range []struct{ made, lacking uint64 }{{0, 1}, {1, 1}, {1, 0}, {1, 0}} {
		tr.Replication(recovery.Progress{MadeReplicas: look.made}, look.lacking, func(e events.Event) { codes = append(codes, e.Code) })
	}
	if want := []string{"replication-started", "replication-completed"}; !slices.Equal(codes, want) {
		t.Errorf("events %q, want %q", codes, want)
	}
}

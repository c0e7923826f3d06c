package recovery

import (
	"slices"
	"testing"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/rules"
)

// The corrupt replica may have lost power too, so it cannot help a source that has every write.
func TestACorruptReplicaHelpsOnlyASourceThatHasLostPower(t *testing.T) {
	var none rules.Set
	for level, want := range map[sessions.Health][]uint32{sessions.ProcessDied: nil, sessions.MachineDied: {1}} {
		r := resolveChunk([]condition{{server: 1, up: true, level: sessions.Corrupt}, {server: 2, up: true, level: level}}, 0, none)
		if r.source != 2 || !slices.Equal(r.helpers, want) || !slices.Equal(slices.Concat(r.helpers, r.behind), []uint32{1}) {
			t.Errorf("level %d: %+v", level, r)
		}
	}
}

func TestAnOutdatedReplicaSuppliesNoFlushedLayers(t *testing.T) {
	var none rules.Set
	r := resolveChunk([]condition{{server: 1, up: true, level: sessions.Outdated}, {server: 2, up: true, level: sessions.ProcessDied},
		{server: 3, up: true, level: sessions.MachineDied}}, 0, none)
	if r.source != 2 || len(r.helpers) > 0 || !slices.Equal(r.behind, []uint32{3}) {
		t.Errorf("%+v", r)
	}
}

package recovery

import (
	"reflect"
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

func TestADamagedMemberIsTheLastResortBeforeAnOutdatedOne(t *testing.T) {
	crashed := func(level, cause sessions.Health) condition {
		return condition{level: level, crash: sessions.Crash{Cause: cause}}
	}
	killed, cut := crashed(sessions.Missing, sessions.ProcessDied), crashed(sessions.Corrupt, sessions.MachineDied)
	outdated, refusedOutdated := crashed(sessions.Outdated, sessions.Outdated), crashed(sessions.Missing, sessions.Outdated)
	corrupt, absent := condition{level: sessions.Corrupt}, condition{level: sessions.Missing}
	unusable := killed
	unusable.crash.Unusable = true
	for name, c := range map[string]struct {
		all  []condition
		want resolution
	}{
		"an intact one first": {[]condition{killed, crashed(sessions.MachineDied, sessions.MachineDied)},
			resolution{source: 2, others: []uint32{1}, helpers: []uint32{1}, last: true, lost: true}},
		"the one that lost least": {[]condition{cut, killed, absent},
			resolution{source: 2, others: []uint32{1, 3}, helpers: []uint32{1}, last: true, lastResort: true, lost: true}},
		"before an outdated one": {[]condition{outdated, killed, corrupt},
			resolution{source: 2, others: []uint32{1, 3}, helpers: []uint32{3}, last: true, lastResort: true}},
		"after an unusable one": {[]condition{unusable, cut},
			resolution{source: 2, others: []uint32{1}, helpers: []uint32{1}, last: true, lastResort: true, lost: true}},
		"an intact outdated one first": {[]condition{refusedOutdated, outdated},
			resolution{source: 2, others: []uint32{1}, last: true, lost: true}},
		"only outdated ones": {[]condition{refusedOutdated, refusedOutdated},
			resolution{source: 1, others: []uint32{2}, helpers: []uint32{2}, last: true, lastResort: true, lost: true}},
		"a corrupt one is repaired instead": {[]condition{corrupt, outdated}, resolution{drop: []uint32{2}}},
		"none is left":                      {[]condition{unusable, absent}, resolution{}},
	} {
		for i := range c.all {
			c.all[i].server, c.all[i].up = uint32(i+1), true
		}
		if got := resolveChunk(c.all, 0, 0); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestARefusalWithoutAPowerFailureLosesNoWrites(t *testing.T) {
	refused := condition{server: 1, up: true, level: sessions.Unreadable, crash: sessions.Crash{Cause: sessions.ProcessDied}}
	for cause, lost := range map[sessions.Health]bool{sessions.ProcessDied: false, sessions.MachineDied: true} {
		other := condition{server: 2, up: true, level: sessions.Unreadable, crash: sessions.Crash{Cause: cause}}
		if r := resolveChunk([]condition{refused, other}, 0, 0); r.source != 1 || r.lost != lost {
			t.Errorf("cause %d: %+v", cause, r)
		}
	}
}

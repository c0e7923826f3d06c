package health

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
)

func TestAConditionIsDatedFromWhenItWasFirstFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var now []Condition
		b := NewBoard(func(_ *fsm.View, add func(Condition)) {
			for _, c := range now {
				add(c)
			}
		})
		start := time.Now()
		since := func(want time.Duration) {
			t.Helper()
			if l := b.Look(nil); len(l) != len(now) || l[0].Since.Sub(start) != want {
				t.Errorf("%+v: want it since %v", l, want)
			}
		}
		now = []Condition{{Code: catalog.Placement, Kind: Volume, Object: "v", What: "one thing"}}
		since(0)
		time.Sleep(time.Minute)
		now[0].What = "the same, in other words"
		since(0)
		now[0].Object = "w"
		since(time.Minute)
		now[0].Object = "v"
		since(time.Minute)
		now[0].Since = start.Add(7 * time.Second)
		since(7 * time.Second)
		now = nil
		if l := b.Look(nil); len(l) != 0 || l.Worst() != Healthy {
			t.Errorf("%+v, %v", l, l.Worst())
		}
	})
}

func TestTheGravestComesFirstAndWhatSaysTheSameIsPutTogether(t *testing.T) {
	at := time.Unix(1700000000, 0)
	b := NewBoard(func(_ *fsm.View, add func(Condition)) {
		add(Condition{Code: catalog.RoomScarce, Severity: Warning, What: "w", Since: at})
		for i := range 2 * maxObjects {
			add(Condition{Code: catalog.ChunkServerDown, Severity: Degraded, Kind: ChunkServer, Object: fmt.Sprint(1000 + i),
				What: "gone", Since: at.Add(-time.Duration(i) * time.Second)})
		}
	})
	b.Watch(func(_ *fsm.View, add func(Condition)) {
		add(Condition{Code: catalog.NoRoom, Severity: Blocked, Kind: Volume, Object: "v", What: "writes wait", Advice: "help", Since: at})
	})
	l := b.Look(nil)
	got := l.Together()
	if len(got) != 3 || l.Worst() != Blocked || got[0].Code != "no-room" || got[1].Code != "chunk-server-down" || got[2].Code != "room-scarce" {
		t.Fatalf("%v: %v", l.Worst(), got)
	}
	if d := got[1]; d.Count != 2*maxObjects || len(d.Objects) != maxObjects || !slices.IsSorted(d.Objects) || d.SinceUnix != at.Unix()-2*maxObjects+1 {
		t.Errorf("%v", d)
	}
	if got[2].Count != 1 || len(got[2].Objects) != 0 || len(l.Of(Volume)["v"]) != 1 {
		t.Errorf("%v, %v", got[2], l.Of(Volume))
	}
}

func TestAnObjectIsNamedOnce(t *testing.T) {
	db := Condition{Code: catalog.ChunksDegraded, Kind: Volume, Object: "db"}
	if got := (List{db, db}).Together(); len(got) != 1 || got[0].Count != 1 || len(got[0].Objects) != 1 {
		t.Errorf("%v", got)
	}
}

func TestADoubtHidesNoKnownProblem(t *testing.T) {
	for known, want := range map[Severity]Severity{Warning: Unknown, Degraded: Degraded, Failure: Failure} {
		if got := (List{{Severity: known}, {Severity: Warning, Doubt: true}}).WithDoubts().Worst(); got != want {
			t.Errorf("with %v, the health is %v, want %v", known, got, want)
		}
	}
}

func TestTheRowSuppliesWhatASourceLeavesOut(t *testing.T) {
	for _, c := range []struct {
		raised   Condition
		severity Severity
		advice   string
	}{
		{Condition{Code: catalog.MetadataServerDown}, Degraded, catalog.MetadataServerDown.Row().Remedy},
		{Condition{Code: catalog.MetadataServerDown, Severity: Warning, Advice: "start server 2"}, Warning, "start server 2"},
		{Condition{Code: catalog.ChunksDegraded}, Degraded, ""}, // the rebuild needs no help
	} {
		got := NewBoard(func(_ *fsm.View, add func(Condition)) { add(c.raised) }).Look(nil)[0]
		if got.Severity != c.severity || got.Advice != c.advice {
			t.Errorf("%+v, want %v and %q", got, c.severity, c.advice)
		}
	}
	for _, row := range catalog.Rows() {
		for _, s := range row.Severities {
			if Word(severities[s]) != string(s) {
				t.Errorf("%s: the severity %s becomes %v", row.Code, s, severities[s])
			}
		}
	}
}

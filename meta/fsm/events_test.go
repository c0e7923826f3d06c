package fsm

import (
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"pstorage/meta/fsm/fsmpb"
)

// drawEvents makes records of few conditions, of which some fail.
func drawEvents(t *rapid.T) any {
	code := rapid.SampledFrom([]string{"", "a", "b"})
	stands := rapid.Custom(func(t *rapid.T) *fsmpb.StandingCondition {
		return &fsmpb.StandingCondition{Code: code.Draw(t, "condition"), Event: rapid.Uint64Range(0, 2).Draw(t, "event")}
	})
	happens := rapid.Custom(func(t *rapid.T) *fsmpb.Event {
		return &fsmpb.Event{Code: code.Draw(t, "code"), Number: rapid.Uint64Range(0, 6).Draw(t, "repeats")}
	})
	return &fsmpb.RecordEvents{
		Events: rapid.SliceOfN(happens, 0, 2).Draw(t, "events"),
		Began:  rapid.SliceOfN(stands, 0, 1).Draw(t, "began"),
		Ended:  rapid.SliceOfN(stands, 0, 1).Draw(t, "ended"),
	}
}

func withEvents(t *testing.T) *bench {
	b := newBench(t)
	b.level(t, eventLevel)
	return b
}

func happened(code string, repeats uint64) *fsmpb.RecordEvents {
	return &fsmpb.RecordEvents{Events: []*fsmpb.Event{{Code: code, Number: repeats}}}
}

// logged returns the numbers and codes of all events, checked.
func (b *bench) logged(t *testing.T) (out string) {
	t.Helper()
	err := b.View(func(v *View) error {
		v.Events(0, func(e *fsmpb.Event) bool { out += fmt.Sprint(e.Number, e.Code, " "); return true })
		backwards := ""
		v.LastEvents(func(e *fsmpb.Event) bool { backwards = fmt.Sprint(e.Number, e.Code, " ") + backwards; return true })
		if out != backwards {
			t.Errorf("%s, and backwards %s", out, backwards)
		}
		return v.Check()
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestAnEventThatRepeatsReplacesItself(t *testing.T) {
	b := withEvents(t)
	for _, c := range []*fsmpb.RecordEvents{happened("a", 0), happened("b", 0), happened("a", 1), happened("a", 1)} {
		mustDo(t, b, c)
	}
	if got := b.logged(t); got != "2b 3a 4a " { // the last one replaces nothing: what it repeats is gone
		t.Error(got)
	}
}

func TestTheOldestEventsGoFirst(t *testing.T) {
	b := withEvents(t)
	many := &fsmpb.RecordEvents{}
	for range MaxEvents / 100 {
		many.Events = append(many.Events, &fsmpb.Event{Code: "a"})
	}
	for range 100 {
		mustDo(t, b, many)
	}
	mustDo(t, b, happened("b", 3)) // takes no more room
	mustDo(t, b, happened("c", 0))
	if got := b.logged(t); !strings.HasPrefix(got, "2a 4a ") || strings.Count(got, " ") != MaxEvents {
		t.Errorf("%d events: %.20s", strings.Count(got, " "), got)
	}
}

func TestWhatStandsNamesItsEvent(t *testing.T) {
	b := withEvents(t)
	began := happened("a", 0)
	began.Began = []*fsmpb.StandingCondition{{Code: "a", Object: "1", Event: 1, Since: 7}}
	mustDo(t, b, happened("b", 0))
	mustDo(t, b, began)
	mustDo(t, b, &fsmpb.RecordEvents{Began: []*fsmpb.StandingCondition{{Code: "a", Object: "1", Grade: 5, Since: 7}}})
	var stands []*fsmpb.StandingCondition
	look := func() { _ = b.View(func(v *View) error { stands = v.StandingConditions(); return nil }) }
	if look(); len(stands) != 1 || stands[0].Event != 2 || stands[0].Grade != 5 {
		t.Errorf("%v", stands)
	}
	mustDo(t, b, &fsmpb.RecordEvents{Ended: []*fsmpb.StandingCondition{{Code: "a", Object: "1"}}})
	if look(); len(stands) != 0 {
		t.Errorf("%v", stands)
	}
}

func TestARecordOfEventsIsBounded(t *testing.T) {
	b := withEvents(t)
	long := strings.Repeat("x", MaxEventBytes)
	many := &fsmpb.RecordEvents{}
	for i := range MaxStanding + 1 {
		many.Began = append(many.Began, &fsmpb.StandingCondition{Code: "a", Object: fmt.Sprint(i)})
	}
	receivers := &fsmpb.RecordEvents{}
	for i := range maxReceivers {
		receivers.Delivered = append(receivers.Delivered, &fsmpb.Delivered{To: fmt.Sprint(i), Upto: 1})
	}
	mustDo(t, b, receivers)
	for _, c := range []*fsmpb.RecordEvents{
		happened("", 0), many,
		{Events: []*fsmpb.Event{{Code: "a", Message: long}}},
		{Began: []*fsmpb.StandingCondition{{Code: "a", Object: long}}},
		{Began: []*fsmpb.StandingCondition{{Code: "a", Event: 1}}},
		{Delivered: []*fsmpb.Delivered{{To: "one more", Upto: 1}}},
	} {
		b.refused(t, c, ErrInvalid)
	}
}

func TestDeliveryIsNotTakenBack(t *testing.T) {
	b := withEvents(t)
	for _, upto := range []uint64{7, 5} {
		mustDo(t, b, &fsmpb.RecordEvents{Delivered: []*fsmpb.Delivered{{To: "syslog", Upto: upto}}})
	}
	_ = b.View(func(v *View) error {
		if got := v.Delivered("syslog"); got != 7 || v.Delivered("other") != 0 {
			t.Error(got)
		}
		return nil
	})
}

func TestEventsNeedTheLevel(t *testing.T) {
	b := newBench(t)
	b.level(t, eventLevel-1)
	b.refused(t, happened("a", 0), ErrLevel)
}

// Every later version has to read the events in the log and in the state.
func TestTheFormatOfEventsIsPinned(t *testing.T) {
	event := &fsmpb.Event{Number: 1, Time: 2, Code: "c", Severity: 3, System: "s", Kind: "k",
		Objects: []string{"o"}, Message: "m", Ended: true, Count: 4, First: 5}
	stands := []*fsmpb.StandingCondition{{Code: "c", Kind: "k", Object: "o", Grade: 8, Since: 6, Event: 1}}
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(&fsmpb.RecordEvents{Events: []*fsmpb.Event{event}, Began: stands, Ended: stands,
		Delivered: []*fsmpb.Delivered{{To: "t", Upto: 7}}})
	if err != nil {
		t.Fatal(err)
	}
	golden := "testdata/events.golden"
	if *update {
		if err := os.WriteFile(golden, []byte(hex.Dump(b)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if have := hex.Dump(b); have != string(want) {
		t.Errorf("the format has changed:\n%s, want\n%s", have, want)
	}
}

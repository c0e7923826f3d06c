package fsm

import (
	"strings"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func TestASampleReplacesTheOneInItsSlot(t *testing.T) {
	b := newBench(t)
	b.level(t, sampleLevel)
	for _, c := range []*fsmpb.RecordSample{{Slot: SampleSlots - 1, Sample: []byte("a")},
		{Slot: 3, Sample: []byte("b")}, {Slot: SampleSlots - 1, Sample: []byte("c")}} {
		mustDo(t, b, c)
	}
	got := ""
	_ = b.View(func(v *View) error { v.Samples(func(s []byte) { got += string(s) }); return nil })
	if got != "bc" {
		t.Error(got)
	}
}

func TestSamplesAreBoundedAndNeedTheLevel(t *testing.T) {
	b := newBench(t)
	b.level(t, sampleLevel-1)
	b.refused(t, &fsmpb.RecordSample{Sample: []byte("a")}, ErrLevel)
	b = newBench(t)
	b.level(t, sampleLevel)
	for _, c := range []*fsmpb.RecordSample{{}, {Slot: SampleSlots, Sample: []byte("a")}, {Sample: []byte(strings.Repeat("a", MaxSampleBytes+1))}} {
		b.refused(t, c, ErrInvalid)
	}
}

package views

import (
	"testing"

	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

func TestPackingIsSummarized(t *testing.T) {
	if p := NewVolume(&metapb.FileInfo{}).Packing; p != nil {
		t.Errorf("without packs: %v", p)
	}
	for want, s := range map[string]*packpb.Status{
		"0 chunks, 3 to convert, 1 being written":  {Pending: 3, Hot: 1},
		"1 chunk with 20MiB in 21MiB, 39MiB saved": {Usage: &packpb.Usage{Packs: 1, Data: 20 << 20, Stored: 21 << 20}, Saved: 39 << 20},
		"2 chunks with 2MiB in 3MiB":               {Usage: &packpb.Usage{Packs: 2, Data: 2 << 20, Stored: 3 << 20}, Saved: -1},
	} {
		if got := NewPacking(s).String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAVolumeSurvivesWhatBothItsShardsAndItsReplicasSurvive(t *testing.T) {
	for _, c := range []struct {
		replicas uint32
		spare    int32
		degraded uint64
		want     string
	}{
		{3, 2, 0, "2 further failures"}, {3, 1, 0, "1 further failure"}, {2, 3, 0, "1 further failure"}, {1, 2, 0, "no further failure"},
		{3, 2, 1, "1 further failure"}, {3, -1, 0, "some data cannot be read"},
	} {
		f := &metapb.FileInfo{Effective: &metapb.Attributes{ReplicasNorm: c.replicas, ReplicasMin: (c.replicas + 1) / 2},
			DegradedChunks: c.degraded, Packing: &packpb.Status{Spare: &c.spare}}
		if got := NewVolume(f).Packing.Tolerance(); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

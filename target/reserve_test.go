package target

import (
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

func TestALoanCoversOnlyItsAmountOfWritesToItsVolume(t *testing.T) {
	c := newCluster("/a", "/b")
	volumes := newVolumes(c, c.open)
	defer volumes.Close()
	usesReserve := func(name string) bool {
		d, _, err := volumes.Open(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		r := blocktest.Write(0, make([]byte, block.Size))
		blocktest.Must(t, d, r)
		return r.Flags&block.UsesReserve != 0
	}
	d, _, err := volumes.Open(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	before := usesReserve("a")
	volumes.LendReserve("a", 2*block.Size)
	got := [...]bool{before, usesReserve("b"), usesReserve("a"), usesReserve("a"), usesReserve("a")}
	if want := [...]bool{false, false, true, true, false}; got != want {
		t.Errorf("got %v, want %v", got, want)
	}
	volumes.LendReserve("a", block.Size)
	if volumes.LendReserve("a", 0); usesReserve("a") {
		t.Error("a loan outlasts its end")
	}
}

package vhost

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/target/vhost/vhosttest"
)

func TestSlotsAreOfferedToLibblkioButNotToQEMU(t *testing.T) {
	r := serve(t, newDisk())
	g, _ := r.connect(vhosttest.Options{})
	if offered, err := g.OffersSlots(); offered || err != nil {
		t.Errorf("QEMU: %v, %v", offered, err)
	}
	must(t, errors.Join(g.DialSilently(r.path), g.Send(setOwner, nil)))
	if offered, err := g.OffersSlots(); !offered || err != nil {
		t.Errorf("libblkio: %v, %v", offered, err)
	}
}

func TestRequestsContinueWhileARegionIsSplit(t *testing.T) {
	g, q := serve(t, newDisk()).connect(vhosttest.Options{})
	size, at := uint64(len(g.Memory)), q.Slot(0)
	must(t, g.RemoveRegion(0, size))
	do(t, q, write(0, 512), vhosttest.OK)
	must(t, g.AddRegion(0, at, 0))
	do(t, q, write(0, 512), vhosttest.OK)
	must(t, errors.Join(g.AddRegion(at, size-at, at), g.RemoveRegion(0, at)))
	do(t, q, read(0, 512), vhosttest.OK)
	if g.RemoveRegion(0, at) == nil {
		t.Error("a region was removed twice")
	}
}

func TestTheLastSlotCanBeReused(t *testing.T) {
	const page, base = vhosttest.PageSize, 1 << 40
	g, q := serve(t, newDisk()).connect(vhosttest.Options{})
	copy(q.Data(0), "data")
	do(t, q, write(0, 512), vhosttest.OK)
	for i := range uint64(maxSlots - 1) {
		must(t, g.AddRegion(base+i*page, page, 0))
	}
	before := mappings.Load()
	for slot := 1; slot < 4; slot++ {
		must(t, errors.Join(g.RemoveRegion(base, page), g.AddRegion(base, page, q.Slot(slot)+page)))
		chain := q.Prepare(nil, 0, read(0, 512))
		chain[1].Address = base
		q.AddChain(0, chain)
		if answers(t, q, 1); !bytes.HasPrefix(q.Data(slot), []byte("data")) {
			t.Error("the read has missed the new region")
		}
	}
	if mappings.Load() > before+1 || g.AddRegion(2*base, page, 0) == nil {
		t.Error("the regions are not limited")
	}
}

func TestMappingsOfTheProcessAreLimited(t *testing.T) {
	mappings.Add(maxMappings)
	defer mappings.Add(-maxMappings)
	if newGuest(t, vhosttest.Options{}).Connect(serve(t, newDisk()).path) == nil {
		t.Error("a mapping beyond the limit was accepted")
	}
}

func TestARemovedRegionExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &session{memory: memory{regions: make([]region, 1), current: 1}}
		must(t, s.memory.remove(make([]byte, regionSize)))
		for _, want := range []int{1, 0} {
			time.Sleep(removalGrace / 2)
			if s.expireSlots(); len(s.memory.regions) != want {
				t.Errorf("%d regions, want %d", len(s.memory.regions), want)
			}
		}
	})
}

package store

import (
	"slices"
	"sync"
	"testing"

	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// in is access to a layer.
func in(layer uint32) storeapi.Access { return storeapi.Access{Epoch: 1, Version: 1, Layer: layer} }

func TestALayerBegunAheadFreezesNothingBeforeItIsWritten(t *testing.T) {
	s, m := memStore(t, idA)
	must(t, write(s, idA, in(1), 0, pattern(1, bs)))
	must(t, s.BeginLayer(7, 1, 2))
	again := func() {
		must(t, s.Close())
		m.Restart(true)
		s = opened(t, m, "cs", Options{})
	}
	for i := range uint64(2) {
		must(t, write(s, idA, in(1), bs, pattern(2+i, 2*bs-512)))
		must(t, s.WriteAtomic(idA, in(1), 0, sumsOf(idA, 0, pattern(4+i, bs)), pattern(4+i, bs)))
		again()
	}
	must(t, write(s, idA, in(2), 0, pattern(7, bs)))
	for range 2 {
		wantErr(t, write(s, idA, in(1), 0, pattern(8, bs)), storeapi.ErrInvalid)
		wantBytes(t, s, idA, in(1), 0, pattern(5, bs))
		wantBytes(t, s, idA, in(2), 0, pattern(7, bs))
		again()
	}
	must(t, s.Close())
}

func TestTheFirstWriteInALayerBegunAheadWaitsForNoDisk(t *testing.T) {
	s, m := memStore(t, idA, idB)
	defer s.Close()
	must(t, write(s, idA, in(1), 0, pattern(1, bs))) // the other chunk is not written
	var mu sync.Mutex
	var ops []disktest.Op
	m.Fails(func(s disktest.Step) error {
		mu.Lock()
		defer mu.Unlock()
		ops = append(ops, s.Op)
		return nil
	})
	must(t, s.BeginLayer(7, 1, 2))
	if n := len(slices.DeleteFunc(slices.Clone(ops), func(o disktest.Op) bool { return o != disktest.OpCreate })); n != 1 {
		t.Errorf("%d files were made", n)
	}
	ops = nil
	must(t, s.BeginLayer(7, 1, 2))
	must(t, s.BeginLayer(7, 1, 3)) // nothing was written to the layer before
	if len(ops) != 0 {
		t.Errorf("beginning it again took %v", ops)
	}
	must(t, write(s, idA, in(2), 0, pattern(1, bs)))
	if slices.ContainsFunc(ops, func(o disktest.Op) bool { return o != disktest.OpWrite }) {
		t.Errorf("the write took %v", ops)
	}
	wantErr(t, s.BeginLayer(7, 2, 3), storeapi.ErrStaleEpoch{Have: 1})
}

// A layer with data freezes those below it, even if layers above it were created ahead of a
// snapshot.
func TestALayerBegunAheadThawsNothing(t *testing.T) {
	s, _ := memStore(t, idA)
	must(t, write(s, idA, in(1), 0, pattern(1, bs)))
	must(t, write(s, idA, in(2), bs, pattern(2, bs)))
	must(t, s.BeginLayer(7, 1, 3))
	wantErr(t, write(s, idA, in(1), 0, pattern(3, bs)), storeapi.ErrInvalid)
	wantErr(t, s.WriteAtomic(idA, in(1), 0, sumsOf(idA, 0, pattern(3, bs)), pattern(3, bs)), storeapi.ErrInvalid)
	wantBytes(t, s, idA, in(1), 0, pattern(1, bs))
	must(t, write(s, idA, in(2), 0, pattern(4, bs)))
}

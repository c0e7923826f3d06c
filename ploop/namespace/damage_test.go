package namespace_test

import (
	"errors"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
)

func TestAnUnreadableBlockFailsEveryRequestThatNeedsIt(t *testing.T) {
	t.Parallel()
	h, data := start(t)(1), blocktest.Bytes(1, 2*clusterSize)
	h.create(t)
	d, err := h.Open(t.Context(), disk, descriptor.Top, true)
	must(t, err)
	blocktest.Must(t, d, blocktest.Write(0, data))
	must(t, d.Close())
	h.change(t, func(tree *ploop.Tree) error { return tree.Snapshot(monday) })
	must(t, h.cluster.Tamper(0, data[clusterSize-64:clusterSize], []byte("bit rot")))

	d, err = h.Open(t.Context(), disk, descriptor.Top, true)
	must(t, err)
	for name, r := range map[string]*block.Request{
		"a read within the cluster":          blocktest.Read(clusterSize-block.Size, block.Size),
		"a read across two clusters":         blocktest.Read(clusterSize-block.Size, 2*block.Size),
		"a write that copies the cluster up": blocktest.Write(0, data[:block.Size]),
	} {
		if blocktest.Do(d, r); !errors.Is(r.Err, block.ErrIO) {
			t.Errorf("%s ended with %v, want ErrIO", name, r.Err)
		}
	}
	if n, err := d.ReadAt(make([]byte, clusterSize), 0); n != 0 || err == nil {
		t.Errorf("ReadAt = %d, %v; want 0 and an error", n, err)
	}
	must(t, d.Close())
}

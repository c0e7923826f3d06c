package namespace_test

import (
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/metapb"
	"pstorage/ploop/descriptor"
)

func TestALimitDoesNotDelayTheEndOfAConnection(t *testing.T) {
	t.Parallel()
	h := start(t)(1)
	h.create(t)
	d, err := h.Open(t.Context(), disk, descriptor.Top, true)
	must(t, err)
	blocktest.Must(t, d, blocktest.Write(0, blocktest.Bytes(1, 256<<10)))
	must(t, d.Close())
	_, err = h.meta.SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/guests",
		Attributes: &metapb.Attributes{MaxIops: 1, BurstIops: 20, BurstSeconds: 1}}) // the burst is for opening the image
	must(t, err)
	d, err = h.Open(t.Context(), disk, descriptor.Top, false)
	must(t, err)
	reads := func(offset int64) (batch []*block.Request) {
		for range 600 {
			batch = append(batch, blocktest.Read(offset, 1024))
		}
		return batch
	}
	blocktest.MustDrop(t, d, reads(0)...)
	for _, offset := range []int64{0, 64<<10 - 512} { // a read within a cluster is forwarded, and one across two is a job
		blocktest.MustHurry(t, d, reads(offset)...)
	}
	must(t, d.Close())
}

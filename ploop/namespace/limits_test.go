package namespace_test

import (
	"errors"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
	"pstorage/meta/metapb"
	"pstorage/ploop/descriptor"
)

// limit restricts the files of the disk to 1 IOPS. The burst is for opening the image.
func (h host) limit(t *testing.T) {
	t.Helper()
	_, err := h.meta.SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/guests",
		Attributes: &metapb.Attributes{MaxIops: 1, BurstIops: burst, BurstSeconds: 1}})
	must(t, err)
}

const burst = 20

func TestALimitDoesNotDelayTheEndOfAConnection(t *testing.T) {
	t.Parallel()
	h := start(t)(1)
	h.create(t)
	d, err := h.Open(t.Context(), disk, descriptor.Top, true)
	must(t, err)
	blocktest.Must(t, d, blocktest.Write(0, blocktest.Bytes(1, 256<<10)))
	must(t, d.Close())
	h.limit(t)
	d, err = h.Open(t.Context(), disk, descriptor.Top, false)
	must(t, err)
	reads := func(offset int64) (batch []*block.Request) {
		for range 600 {
			batch = append(batch, blocktest.Read(offset, 1024))
		}
		return batch
	}
	offsets := []int64{0, clusterSize - 512} // a read within a cluster is forwarded, and one across two is a job
	for _, offset := range offsets {
		blocktest.MustDrop(t, d, reads(offset)...)
	}
	for _, offset := range offsets {
		blocktest.MustHurry(t, d, reads(offset)...)
	}
	must(t, d.Close())
}

func TestAbandonedWritesToNewClustersAreDropped(t *testing.T) {
	t.Parallel()
	h := start(t)(1)
	h.create(t)
	h.limit(t)
	d, err := h.Open(t.Context(), disk, descriptor.Top, true)
	must(t, err)
	var writes []*block.Request
	for at := int64(0); at < size; at += clusterSize {
		writes = append(writes, blocktest.Write(at, blocktest.Bytes(1, block.Size)))
	}
	blocktest.MustDrop(t, d, writes...)
	all := blocktest.Read(0, size)
	if blocktest.MustHurry(t, d, all); !block.IsZero(all.Data) {
		t.Error("an abandoned write has bypassed the limit")
	}
	must(t, d.Close())
}

// hungUp is the completer of a client that has hung up.
type hungUp struct{ block.Completer }

func (hungUp) Hurries(*block.Request) bool  { return true }
func (hungUp) Abandons(*block.Request) bool { return true }

func TestAWriteOnBehalfOfAnAbandonedRequestLeavesTheQueue(t *testing.T) {
	t.Parallel()
	h := start(t)(1)
	directory, err := h.names.Create(t.Context(), files.Root, "guests", files.New{Kind: files.Folder, Mode: 0o755})
	must(t, err)
	h.limit(t)
	file, err := h.names.Create(t.Context(), directory.ID, "image", files.New{Kind: files.Regular, Mode: 0o644})
	must(t, err)
	held, err := h.names.Hold(t.Context(), file.ID)
	must(t, err)
	by := &block.Request{Done: hungUp{}}
	for n := 0; err == nil && n < 10*burst; n++ {
		_, err = held.WriteFor(by, blocktest.Bytes(1, block.Size), 0)
	}
	if !errors.Is(err, block.ErrAbandoned) {
		t.Errorf("the last write ended with %v, want ErrAbandoned", err)
	}
	must(t, held.Close())
}

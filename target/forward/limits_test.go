package forward

import (
	"bytes"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/metapb"
)

// reads returns a batch that takes ten minutes at one IOPS.
func reads() (batch []*block.Request) {
	for range 600 {
		batch = append(batch, blocktest.Read(0, 512))
	}
	return batch
}

func TestTheLimitOfTheHolderDoesNotDelayTheEndOfAForwardedConnection(t *testing.T) {
	c := start(t)
	path := c.create(t, 1<<20, metapb.MultiAttachOn)
	must(c.meta.SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: path, Attributes: &metapb.Attributes{MaxIops: 1}}))(t)
	c.host(t, "a").open(t, path, false)
	blocktest.MustHurry(t, c.host(t, "b").open(t, path, true), reads()...)
}

func TestHangingUpOnAForwarderDoesNotEscapeTheLimitOfTheHolder(t *testing.T) {
	c := start(t)
	path := c.create(t, 1<<20, metapb.MultiAttachOn)
	must(c.meta.SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: path, Attributes: &metapb.Attributes{MaxIops: 1}}))(t)
	holder, forwarder := c.host(t, "a").open(t, path, false), c.host(t, "b").open(t, path, true)
	blocktest.MustDrop(t, forwarder, reads()...)
	data, writes := blocktest.Bytes(1, 512), reads()
	for i := range writes {
		writes[i] = blocktest.Write(int64(i)*512, data)
	}
	blocktest.MustDrop(t, forwarder, writes...)
	last := blocktest.Read(writes[len(writes)-1].Offset, 512)
	if blocktest.MustHurry(t, holder, last); bytes.Equal(last.Data, data) {
		t.Error("the last write has skipped the queue")
	}
}

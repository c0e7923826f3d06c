package cs

import (
	"bytes"
	"testing"

	"pstorage/cs/store"
	"pstorage/cs/wire"
)

// R6flushed: the other server may already have merged a flushed layer into an unflushed one.
func TestAReplicaThatIsBehindSuppliesOnlyFlushedLayers(t *testing.T) {
	n := create(t, 1025)
	f := n.attached()
	f.must(prepareCommand(testChunk, 1, false, 1))
	c := n.dial(t, 1)
	flushed := inLayer(writeCall(testChunk, 1, 3, 1), 1)
	wantStatus(t, do(c, flushed), wire.OK)
	wantStatus(t, do(c, inLayer(writeCall(testChunk, 1, 3, 2), 2)), wire.OK)

	o := &others{s: create(t, 1026).Server, ctx: t.Context(), id: testChunk, version: 1, addrs: []string{n.Addr()}, flushed: 1}
	defer o.release()
	if got := o.block(1, 3); !bytes.Equal(got.Data, flushed.Data) {
		t.Errorf("the flushed layer reads as %.4x", got.Data)
	}
	f.must(mergeCommand(1, 2))
	if got := o.block(1, 3); got.Found() {
		t.Errorf("the merged layer reads as %.4x, want no block", got.Data)
	}
}

func TestASilentMemberDoesNotHideTheMarkerOfAnother(t *testing.T) {
	n, dead := create(t, 1025), create(t, 1027)
	n.attached().must(prepareCommand(testChunk, 1, false, 1))
	o := &others{s: create(t, 1026).Server, ctx: t.Context(), id: testChunk, version: 1, addrs: []string{dead.Addr(), n.Addr()}}
	defer o.release()
	if err := dead.Close(); err != nil {
		t.Fatal(err)
	}
	if got := o.block(1, 3); got.Kind != store.Marker || !got.Incomplete {
		t.Errorf("the answer is %+v, want an incomplete marker", got)
	}
}

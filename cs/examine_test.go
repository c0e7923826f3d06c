package cs

import (
	"bytes"
	"testing"
	"testing/synctest"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

func examineCommand(mode scrubpb.Examine_Mode, ranges ...*scrubpb.Range) *metapb.Command {
	return &metapb.Command{Command: &metapb.Command_Examine{Examine: &scrubpb.Examine{
		Chunk: &scrubpb.Chunk{File: testChunk.File, Index: testChunk.Index}, Version: 1, Mode: mode, Ranges: ranges, End: testBlocks}}}
}

// withThreeLayers starts a server in virtual time. Its replica has one block in each layer.
func withThreeLayers(t *testing.T) *fakeStream {
	n, _ := startMonitored(t)
	f := n.attached()
	f.must(prepareCommand(testChunk, 1, false, 1))
	for layer := uint32(1); layer <= 3; layer++ {
		w := writeCall(testChunk, 1, layer, byte(layer))
		access := storeapi.Access{Epoch: testEpoch, Version: 1, Layer: layer}
		if err := n.Server.engine.Write(testChunk, access, w.Offset, w.Data, w.Sums, true); err != nil {
			t.Fatal(err)
		}
	}
	return f
}

func TestAScrubHashesALayerThatWasMergedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := withThreeLayers(t)
		digest := func(layer, below uint32) []byte {
			return f.must(examineCommand(scrubpb.Examine_LAYERS, &scrubpb.Range{Layer: layer, Below: below, Count: testBlocks})).Examined.Digests[0]
		}
		want := digest(3, 1)
		f.must(mergeCommand(2, 3))
		if !bytes.Equal(digest(2, 0), want) {
			t.Error("the digest is not that of the two merged layers")
		}
	})
}

func TestAMergeWaitsUntilAScrubHasVerifiedTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := withThreeLayers(t)
		slow := examineCommand(scrubpb.Examine_VERIFY)
		slow.GetExamine().BytesPerSecond = chunk.BlockSize
		verify := f.command(slow)
		synctest.Wait() // the rate limit holds it in the first layer
		merge := f.command(mergeCommand(1, 2))
		for _, id := range []uint64{verify, merge} {
			if r := <-f.result; r.Id != id || r.Error != "" {
				t.Fatalf("got %v, want the success of command %d", r, id)
			}
		}
	})
}

package cs

import (
	"bytes"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

func mergeCommand(layer, into uint32) *metapb.Command {
	return &metapb.Command{Command: &metapb.Command_Merge{Merge: &metapb.Merge{File: testChunk.File, Layer: layer, Into: into, BytesPerSecond: 64 << 20}}}
}

// inLayer is the call in another layer.
func inLayer(c *wire.Call, layer uint32) *wire.Call {
	c.Layer = layer
	return c
}

// frozen reads a block of a layer without the lease.
func frozen(block, layer uint32) *wire.Call {
	c := inLayer(readCall(testChunk, 1, block), layer)
	c.Flags, c.Epoch = wire.FlagFrozen, 0
	return c
}

// since returns whether a block was written after one layer was frozen and before another was.
func since(block, from, to uint32) *wire.Call {
	c := frozen(block, to)
	c.Op, c.Epoch, c.Dst = wire.OpTableLayer, uint64(to-from-1), nil
	return c
}

// The blocks written between two layers can be read whatever was merged below, between and above
// the two, until the older one itself is merged.
func TestWhatWasWrittenBetweenLayersIsTold(t *testing.T) {
	n := create(t, 1025)
	f := n.attached()
	f.must(prepareCommand(testChunk, 1, false, 1))
	c := n.dial(t, 1)
	for layer := uint32(1); layer <= 7; layer++ {
		wantStatus(t, do(c, inLayer(writeCall(testChunk, 1, layer, byte(layer)), layer)), wire.OK)
	}
	check := func(when string, from, to uint32) {
		for block := uint32(1); block <= 7; block++ {
			call := do(c, since(block, from, to))
			if wantStatus(t, call, wire.OK); (call.Codes[0] != chunk.Absent) != (from < block && block <= to) {
				t.Errorf("%s: block %d, between layers %d and %d: code %d", when, block, from, to, call.Codes[0])
			}
		}
	}
	check("at first", 2, 5)
	for _, step := range []struct {
		when        string
		layer, into uint32
	}{{"one below merged", 1, 2}, {"one between merged", 3, 4}, {"another between", 4, 5}, {"one above", 6, 7}} {
		f.must(mergeCommand(step.layer, step.into))
		check(step.when, 2, 5)
	}
	wantStatus(t, do(c, since(1, 2, 3)), wire.NoLayer)
	wantStatus(t, do(c, since(1, 4, 5)), wire.NoLayer)
	f.must(mergeCommand(2, 5))
	wantStatus(t, do(c, since(1, 2, 5)), wire.NoLayer)
}

func TestALayerThatIsMergedIsNotReadAnyMore(t *testing.T) {
	n := create(t, 1025)
	f := n.attached()
	others := []chunk.ID{testChunk, {File: testChunk.File, Index: 9}}
	for _, id := range others {
		f.must(prepareCommand(id, 1, false, 1))
	}
	c := n.dial(t, 1)
	for block := range uint32(20) {
		wantStatus(t, do(c, inLayer(writeCall(testChunk, 1, block, 1), 1)), wire.OK)
	}
	for block := range uint32(5) {
		wantStatus(t, do(c, writeCall(testChunk, 1, block, 2)), wire.OK)
	}
	wantStatus(t, do(c, frozen(1, 1)), wire.OK)
	f.must(mergeCommand(1, 2))
	wantStatus(t, do(c, frozen(1, 1)), wire.NoLayer)
	wantStatus(t, do(c, inLayer(writeCall(testChunk, 1, 1, 3), 1)), wire.NoLayer)
	for block := range uint32(20) {
		fill := byte(1)
		if block < 5 {
			fill = 2
		}
		for _, read := range []*wire.Call{readCall(testChunk, 1, block), frozen(block, 2)} {
			wantStatus(t, do(c, read), wire.OK)
			if !bytes.Equal(read.Dst, writeCall(testChunk, 1, block, fill).Data) {
				t.Errorf("block %d differs", block)
			}
		}
	}
	f.must(mergeCommand(1, 2))
	if n.count.merged.Load() == 0 {
		t.Error("no merge was counted")
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n.open(t)
	f = n.attached()
	c = n.dial(t, 2)
	wantStatus(t, do(c, frozen(1, 1)), wire.NoLayer)
	f.must(mergeCommand(1, 2))
}

func TestAMergeIsAnsweredWhereNothingIs(t *testing.T) {
	n := create(t, 1025)
	f := n.attached()
	f.must(mergeCommand(1, 2))
	if r := f.do(mergeCommand(2, 2)); r.Error == "" {
		t.Error("a layer is merged into itself")
	}
	f.must(prepareCommand(testChunk, 1, false, 2))
	wantStatus(t, do(n.dial(t, 1), frozen(1, 1)), wire.NoLayer)
}

func TestALayerThatIsDiscardedLeavesWhatIsBelow(t *testing.T) {
	n := create(t, 1025)
	f := n.attached()
	f.must(prepareCommand(testChunk, 1, false, 1))
	c := n.dial(t, 1)
	wantStatus(t, do(c, inLayer(writeCall(testChunk, 1, 3, 1), 1)), wire.OK)
	wantStatus(t, do(c, writeCall(testChunk, 1, 3, 2)), wire.OK)
	discard := mergeCommand(2, 0)
	discard.GetMerge().Discard = true
	for range 2 {
		f.must(discard)
	}
	wantStatus(t, do(c, frozen(3, 2)), wire.NoLayer)
	wantStatus(t, do(c, writeCall(testChunk, 1, 3, 3)), wire.NoLayer)
	read := frozen(3, 1)
	wantStatus(t, do(c, read), wire.OK)
	if !bytes.Equal(read.Dst, writeCall(testChunk, 1, 3, 1).Data) {
		t.Error("what is below differs")
	}
}

// newStoredPair is newPair with stores on disk.
func newStoredPair(t *testing.T) *pair {
	p := &pair{from: create(t, 1025), to: create(t, 1026)}
	p.fromF, p.toF = p.from.attached(), p.to.attached()
	p.fromC, p.toC = p.from.dial(t, 1), p.to.dial(t, 1)
	return p
}

// A replica that is being rebuilt is merged once it is in sync, and the command is answered only
// then. It makes no difference whether source or target has merged the layer before.
func TestAMergeWaitsForARebuild(t *testing.T) {
	for name, sourceFirst := range map[string]bool{"source first": true, "target first": false} {
		t.Run(name, func(t *testing.T) {
			p := newStoredPair(t)
			p.fromF.must(prepareCommand(testChunk, 1, false, 1))
			for block := range uint32(60) {
				wantStatus(t, do(p.fromC, inLayer(writeCall(testChunk, 1, block, 1), 1)), wire.OK)
			}
			for block := range uint32(9) {
				wantStatus(t, do(p.fromC, writeCall(testChunk, 1, block, 2)), wire.OK)
			}
			p.toF.must(prepareCommand(testChunk, 1, false, 1))
			wantStatus(t, do(p.toC, inLayer(writeCall(testChunk, 1, 7, 1), 1)), wire.OK)
			p.toF.must(prepareCommand(testChunk, 2, true, 1, 2))
			p.fromF.must(bumpCommand(at(testChunk, 2)))
			if sourceFirst {
				p.fromF.must(mergeCommand(1, 2))
			}
			merge := p.toF.command(mergeCommand(1, 2))
			p.toF.must(prepareCommand(chunk.ID{File: testChunk.File, Index: 99}, 1, false, 1, 2)) // the merge has begun, but has not ended
			p.toF.must(pullCommand(testChunk, 2, p.from, 1, 2))
			p.toF.must(promoteCommand(testChunk, 2))
			if r := <-p.toF.result; r.Id != merge || r.Error != "" {
				t.Errorf("%v", r)
			}
			p.same(t, 2)
			p.fromF.must(mergeCommand(1, 2))
			p.same(t, 2)
		})
	}
}

// A rebuild begins with a list of layers. When snapshots are taken and deleted meanwhile, blocks
// may move into a layer that is not in the list, and either server may be the first to know.
func TestWhatIsMergedDuringARebuildComesThrough(t *testing.T) {
	for name, notified := range map[string]bool{"the source has heard": false, "both have": true} {
		t.Run(name, func(t *testing.T) { testWhatIsMergedDuringARebuild(t, notified) })
	}
}

func testWhatIsMergedDuringARebuild(t *testing.T, notified bool) {
	p := newStoredPair(t)
	p.fromF.must(prepareCommand(testChunk, 1, false, 1))
	for block := range uint32(60) {
		wantStatus(t, do(p.fromC, inLayer(writeCall(testChunk, 1, block, 1), 1)), wire.OK)
	}
	p.toF.must(prepareCommand(testChunk, 2, true, 1))
	p.fromF.must(bumpCommand(at(testChunk, 2)))
	for _, c := range []*wire.Conn{p.fromC, p.toC} {
		wantStatus(t, do(c, inLayer(writeCall(testChunk, 2, 7, 2), 3)), wire.OK)
	}
	p.fromF.must(mergeCommand(1, 2))
	var merge uint64
	if notified {
		merge = p.toF.command(mergeCommand(1, 2))
		p.toF.must(prepareCommand(chunk.ID{File: testChunk.File, Index: 99}, 1, false, 1, 2, 3)) // the merge has begun, but has not ended
	}
	p.toF.must(pullCommand(testChunk, 2, p.from, 1))
	p.toF.must(promoteCommand(testChunk, 2))
	if notified {
		if r := <-p.toF.result; r.Id != merge || r.Error != "" {
			t.Errorf("%v", r)
		}
	}
	for block := range uint32(60) {
		a, b := frozen(block, 2), frozen(block, 2)
		a.Version, b.Version = 2, 2
		wantStatus(t, do(p.fromC, a), wire.OK)
		wantStatus(t, do(p.toC, b), wire.OK)
		if !bytes.Equal(a.Dst, b.Dst) || !bytes.Equal(a.Dst, writeCall(testChunk, 1, block, 1).Data) {
			t.Fatalf("block %d differs", block)
		}
	}
}

// An unverified replica finds a block in the layer into which other servers have merged it,
// although it does not know of the merge.
func TestABlockIsFoundWhereOthersHaveMergedIt(t *testing.T) {
	p := newStoredPair(t)
	for i, f := range []*fakeStream{p.fromF, p.toF} {
		f.must(prepareCommand(testChunk, 1, false, 1))
		c := []*wire.Conn{p.fromC, p.toC}[i]
		wantStatus(t, do(c, inLayer(writeCall(testChunk, 1, 3, 9), 1)), wire.OK)
		wantStatus(t, do(c, inLayer(writeCall(testChunk, 1, 4, 9), 2)), wire.OK)
	}
	p.fromF.must(mergeCommand(1, 2))
	o := &others{s: p.to.Server, ctx: t.Context(), id: testChunk, version: 1, addrs: []string{p.from.Addr()}}
	defer o.release()
	for layer, block := range map[uint32]uint32{1: 3, 2: 4} {
		if good := o.block(layer, block); !bytes.Equal(good.Data, writeCall(testChunk, 1, block, 9).Data) {
			t.Errorf("block %d of layer %d is not found: %d bytes", block, layer, len(good.Data))
		}
	}
}

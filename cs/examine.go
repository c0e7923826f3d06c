package cs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

var zeroBlock [chunk.BlockSize]byte

// examination reads a replica so that the leader can compare it with the others
// (meta/chunks/scrub).
type examination struct {
	a     *attachment
	m     *scrubpb.Examine
	id    chunk.ID
	codes [runBlocks]uint32
	data  []byte
	bytes atomic.Uint64
	out   scrubpb.Examined
}

func (a *attachment) startExamine(cmd uint64, m *scrubpb.Examine) {
	a.scrubs.wg.Go(func() {
		x := &examination{a: a, m: m, id: chunk.ID{File: m.Chunk.GetFile(), Index: m.Chunk.GetIndex()}}
		defer a.reportProgress(cmd, new(atomic.Uint64), &x.bytes)()
		r := &metapb.Result{Id: cmd, Examined: &x.out}
		if err := x.run(); err != nil {
			r.Error = err.Error() // not logged: concurrent merges and rebuilds cause most
		}
		a.enqueue(&metapb.FromServer{Message: &metapb.FromServer_Result{Result: r}})
	})
}

func (x *examination) run() error {
	if x.m.Mode == scrubpb.Examine_VERIFY {
		return x.verify()
	}
	if len(x.m.Kept) > 0 {
		x.out.Rewritten = keptReader{x.a.s.engine, x.id, x.m.Version}.rewritten(x.m.Kept, x.m.Ranges)
		return nil
	}
	storeapi.HistoryOf(x.a.s.engine, x.id).Forget() // the result of a scrub must also hold for a member that returns
	if x.m.Table != nil {
		return x.describeTable(x.m.Table)
	}
	if len(x.m.Ranges) > scrubpb.MaxRanges {
		return storeapi.ErrInvalid
	}
	x.data = make([]byte, runBlocks*chunk.BlockSize)
	examine := x.addDigest
	if x.m.Mode == scrubpb.Examine_CONTENTS {
		examine = x.addContents
	}
	for _, r := range x.m.Ranges {
		if err := examine(r); err != nil {
			return err
		}
	}
	return nil
}

func (x *examination) verify() error {
	if !x.a.scrubs.take(x.a.ctx) {
		return context.Cause(x.a.ctx)
	}
	defer x.a.scrubs.pass()
	defer x.a.s.merger.deferReplica(x.id)()
	v, err := x.a.verify(x.id, x.pace, nil)
	x.out.CorruptBlocks = v.Bad
	x.a.sayDates()
	return err
}

func (x *examination) pace(n int) error {
	x.bytes.Add(uint64(n))
	idle := x.m.LimitIfBusy && !x.a.s.throttle.busy()
	if x.m.BytesPerSecond == 0 || idle {
		return x.a.ctx.Err()
	}
	x.a.scrubs.limit.set(x.m.BytesPerSecond)
	return x.a.scrubs.limit.wait(x.a.ctx, n)
}

// addDigest does not verify checksums. A block that is being written merely seems to differ.
func (x *examination) addDigest(r *scrubpb.Range) error {
	hash := sha256.New()
	keepAbsent := x.m.Clone || x.m.Mode == scrubpb.Examine_LAYERS
	err := x.each(r, func(block, code uint32, data []byte) error {
		if code == chunk.Lost && block < x.m.End {
			x.out.LostBlocks++
		}
		if code != chunk.Absent || !keepAbsent {
			c := contentOf(code, data, keepAbsent)
			hash.Write(binary.LittleEndian.AppendUint32([]byte{byte(c.Kind)}, block))
			hash.Write(c.Data)
		}
		return nil
	})
	x.out.Digests = append(x.out.Digests, hash.Sum(nil))
	return err
}

func (x *examination) addContents(r *scrubpb.Range) error {
	return x.each(r, func(block, code uint32, data []byte) error {
		switch {
		case len(x.out.Contents) == scrubpb.MaxContents:
			return storeapi.ErrInvalid
		case chunk.HasData(code) && !chunk.Verify(x.id, block, code, data):
			x.out.CorruptBlocks++
		}
		x.out.Contents = append(x.out.Contents, contentOf(code, slices.Clone(data), x.m.Clone))
		return nil
	})
}

// each visits the blocks of a range. data is valid only during the call.
func (x *examination) each(r *scrubpb.Range, visit func(block, code uint32, data []byte) error) error {
	if uint64(r.First)+uint64(r.Count) > chunk.MaxBlocks {
		return storeapi.ErrInvalid
	}
	for first, end := r.First, r.First+r.Count; first < end; first += runBlocks {
		codes := x.codes[:min(runBlocks, end-first)]
		packed, err := x.read(r, first, codes)
		if err == nil {
			err = x.pace(len(packed))
		}
		for i := 0; i < len(codes) && err == nil; i++ {
			var data []byte
			if chunk.HasData(codes[i]) {
				data, packed = packed[:chunk.BlockSize], packed[chunk.BlockSize:]
			}
			err = visit(first+uint32(i), codes[i], data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// read fills codes, and returns the data of the blocks that have some. It follows a layer that
// was merged. Until all servers do, the range merely seems to differ.
func (x *examination) read(r *scrubpb.Range, first uint32, codes []uint32) ([]byte, error) {
	off, length := first*chunk.BlockSize, uint32(len(codes))*chunk.BlockSize
	access := storeapi.Access{Version: x.m.Version, Layer: r.Layer, Peer: true}
	read := x.a.s.engine.Read
	if x.m.Mode == scrubpb.Examine_LAYERS {
		read, access.Below = x.a.s.engine.ReadLayer, r.Below
	}
	data, err := read(x.id, access, off, length, codes, x.data[:0])
	if merged, is := errors.AsType[storeapi.ErrMerged](err); is { // or frequent deletions would starve the scrub
		return x.read(&scrubpb.Range{Layer: merged.Into, Below: r.Below + merged.Into - r.Layer}, first, codes)
	}
	return data, err
}

// contentOf describes a block so that blocks which read the same are equal.
func contentOf(code uint32, data []byte, keepAbsent bool) *scrubpb.Content {
	switch {
	case code == chunk.Absent && keepAbsent:
		return &scrubpb.Content{Kind: scrubpb.Content_ABSENT}
	case code == chunk.Lost:
		return &scrubpb.Content{Kind: scrubpb.Content_LOST}
	case !chunk.HasData(code) || bytes.Equal(data, zeroBlock[:]):
		return &scrubpb.Content{Kind: scrubpb.Content_ZEROS}
	}
	return &scrubpb.Content{Kind: scrubpb.Content_DATA, Data: data}
}

func codeOf(id chunk.ID, block uint32, c *scrubpb.Content) uint32 {
	switch c.GetKind() {
	case scrubpb.Content_DATA:
		return chunk.BlockSum(id, block, c.Data)
	case scrubpb.Content_ZEROS:
		return chunk.Zeros
	case scrubpb.Content_LOST:
		return chunk.Lost
	}
	return chunk.Absent
}

// startRewrite stores the version of a diverged block that the administrator has chosen, unless a
// client has overwritten the block.
func (a *attachment) startRewrite(cmd uint64, m *scrubpb.Rewrite) {
	a.scrubs.wg.Go(func() {
		id := chunk.ID{File: m.Chunk.GetFile(), Index: m.Chunk.GetIndex()}
		with := store.Replacement{Block: m.Block, Code: codeOf(id, m.Block, m.Content), Data: m.Content.GetData()}
		with.If = func(code uint32, data []byte) bool {
			now := contentOf(code, data, m.Clone).Digest()
			return slices.ContainsFunc(m.Replaces, func(rejected []byte) bool { return bytes.Equal(rejected, now) })
		}
		access := storeapi.Access{Version: m.Version, Layer: m.Layer, Peer: true, Clone: m.Clone}
		a.result(cmd, []error{a.s.engine.ReplaceBlock(id, access, with)})
	})
}

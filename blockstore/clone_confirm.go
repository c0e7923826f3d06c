package blockstore

import (
	"context"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
)

// A damaged table entry reads as a checksum, and only reading the block exposes it. So before a
// parent's block is given up, every replica in sync must confirm that the clone has its own
// (CopyTables).

// confirmedCodes is codes, except that a block with a checksum counts as absent unless all replicas
// have it. That includes the case that one does not answer: copying a present block does no harm.
func (v *Volume) confirmedCodes(ctx context.Context, at, n int64, held bool) ([]uint32, error) {
	codes, err := v.codes(ctx, at, n, held)
	if err != nil || !slices.ContainsFunc(codes, chunk.HasData) {
		return codes, err
	}
	tables := v.askAllTables(at, len(codes))
	for i, code := range codes {
		lacks := func(c *call) bool { return !c.succeeded() || c.Codes[i] == chunk.Absent }
		if chunk.HasData(code) && (len(tables) == 0 || slices.ContainsFunc(tables, lacks)) {
			codes[i] = chunk.Absent
		}
	}
	return codes, nil
}

// askAllTables reads the codes of some blocks from all replicas in sync, unless one is unreachable.
func (v *Volume) askAllTables(at int64, blocks int) []*call {
	var x exchange
	ch := v.table.get(uint32(at >> v.shift))
	ch.mu.Lock()
	if linksUp(ch.insync) {
		for _, vs := range ch.insync {
			x.add(v, vs, wire.Call{Op: wire.OpTable, Chunk: chunk.ID{File: v.file, Index: ch.index}, Layer: v.layer.Load(), Version: ch.version,
				Offset: uint32(at&(v.chunkSize()-1)) / block.Size * block.Size, Length: uint32(blocks) * block.Size})
		}
	}
	ch.mu.Unlock()
	x.run(v)
	return x.calls
}

// confirmedBlocks reports for each block of a part of a chunk whether all replicas in sync have it.
// It waits for replicas that cannot be reached.
func (s *Snapshot) confirmedBlocks(ctx context.Context, at, n int64) ([]bool, error) {
	index, present := uint32(at>>s.shift), slices.Repeat([]bool{true}, int(wholeBlocks(n)/block.Size))
	there, err := s.retryChunk(ctx, index, func(ch *snapshotChunk) (done bool, err error) {
		for i := range ch.insync {
			w := wire.Call{Op: wire.OpTable, Offset: s.blockInChunk(at) * block.Size, Length: uint32(wholeBlocks(n))}
			if done, err = s.tryReplicas(ctx, &snapshotChunk{ch.version, ch.insync[i : i+1]}, index, &w); !done || err != nil {
				break
			}
			for b, code := range w.Codes {
				present[b] = present[b] && code != chunk.Absent
			}
		}
		return done, err
	})
	if !there {
		clear(present)
	}
	return present, err
}

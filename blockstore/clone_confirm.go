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
// (CopyTables). A sole replica has to read the block for that, because a former member may yet
// repair its table.

// confirms reports whether the reply to an OpTable or OpDigest shows its i-th block as present.
func confirms(c *wire.Call, i int) bool {
	if c.Op == wire.OpDigest && chunk.HasData(c.Codes[i]) {
		return c.Digests[i] != chunk.Digest{}
	}
	return c.Codes[i] != chunk.Absent
}

// confirmedCodes is codes for a range within a unit. An unconfirmed block counts as absent, even if
// a replica merely does not answer, because copying a present block does no harm.
func (v *Volume) confirmedCodes(ctx context.Context, at, n int64, held bool) ([]uint32, error) {
	codes, err := v.codes(ctx, at, n, held)
	if err != nil || !slices.ContainsFunc(codes, chunk.HasData) {
		return codes, err
	}
	replies := v.askToConfirm(at, len(codes))
	for i, code := range codes {
		denies := func(c *call) bool { return !c.succeeded() || !confirms(&c.Call, i) }
		if chunk.HasData(code) && (len(replies) == 0 || slices.ContainsFunc(replies, denies)) {
			codes[i] = chunk.Absent
		}
	}
	return codes, nil
}

// askToConfirm asks all replicas in sync about some blocks, unless one is unreachable.
func (v *Volume) askToConfirm(at int64, blocks int) []*call {
	var x exchange
	ch, op := v.table.get(uint32(at>>v.shift)), wire.OpTable
	ch.mu.Lock()
	if len(ch.insync) == 1 {
		op = wire.OpDigest
	}
	if linksUp(ch.insync) {
		for _, vs := range ch.insync {
			x.add(v, vs, wire.Call{Op: op, Chunk: chunk.ID{File: v.file, Index: ch.index}, Layer: v.layer.Load(), Version: ch.version,
				Offset: uint32(at&(v.chunkSize()-1)) / block.Size * block.Size, Length: uint32(blocks) * block.Size})
		}
	}
	ch.mu.Unlock()
	x.run(v)
	return x.calls
}

// confirmBlocks reports which wanted blocks of a part of a chunk the snapshot's own file has.
// It waits for replicas that cannot be reached. Unless exact, it trusts a sole replica's table.
func (s *Snapshot) confirmBlocks(ctx context.Context, at int64, wanted []bool, exact bool) ([]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, snapshotWait)
	defer cancel()
	index, present := uint32(at>>s.shift), slices.Clone(wanted)
	ask := func(ch *snapshotChunk, op wire.Op, first int, blocks []bool) (done bool, err error) {
		w := wire.Call{Op: op, Offset: (s.blockInChunk(at) + uint32(first)) * block.Size, Length: uint32(len(blocks)) * block.Size}
		if done, err = s.tryReplicas(ctx, ch, index, &w); done && err == nil {
			for i := range blocks {
				blocks[i] = blocks[i] && confirms(&w, i)
			}
		}
		return done, err
	}
	there, err := s.retryChunk(ctx, index, func(ch *snapshotChunk) (done bool, err error) {
		for i := range ch.insync {
			if done, err = ask(&snapshotChunk{version: ch.version, insync: ch.insync[i : i+1]}, wire.OpTable, 0, present); !done || err != nil {
				return done, err
			}
		}
		for first := 0; exact && len(ch.insync) == 1 && first < len(present) && done && err == nil; first += unitBlocks {
			if unit := present[first:min(first+unitBlocks, len(present))]; slices.Contains(unit, true) {
				done, err = ask(ch, wire.OpDigest, first, unit)
			}
		}
		return done, err
	})
	if !there {
		clear(present)
	}
	return present, err
}

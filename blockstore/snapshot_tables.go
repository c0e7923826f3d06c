package blockstore

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

// openTables returns a reader for the block tables of one file, without its parent. It holds
// nothing, and is not closed.
func (c *Client) openTables(ctx context.Context, file uint64, layer uint32, size uint64) (*Snapshot, error) {
	rep, err := c.getChunks(ctx, &metapb.GetChunksRequest{File: file, Limit: 1, Info: true})
	if err != nil {
		return nil, err
	}
	s, err := c.describedSnapshot(rep.Info.GetPath(), rep.Info, &metapb.Snapshot{Layer: layer, Size: size})
	if err != nil {
		return nil, err
	}
	return s, c.readMap(ctx, file, s.applyMap)
}

// parts yields the offset and length of each range that may have data, and whose table one call can
// return.
func (s *Snapshot) parts() iter.Seq2[int64, int64] {
	return func(yield func(at, n int64) bool) {
		part := min(wire.MaxSums*block.Size, int64(1)<<s.shift)
		for _, at := range s.partsWithChunks(part) {
			if !yield(at, min(part, s.size-at)) {
				return
			}
		}
	}
}

// layersAbove returns the snapshot's layers above one of its file, or all of them for 0.
func (s *Snapshot) layersAbove(layer uint32) layerRange {
	if layer == 0 {
		return layerRange{upto: s}
	}
	return layerRange{upto: s, above: &Snapshot{name: s.name, layer: layer}}
}

// layerCodes returns the codes of a part in the layers above one and up to another.
func (s *Snapshot) layerCodes(ctx context.Context, below, layer uint32, at, n int64) ([]uint32, error) {
	ctx, cancel := context.WithTimeout(ctx, snapshotWait)
	defer cancel()
	codes, _, err := s.codes(ctx, wire.Call{Op: wire.OpTableLayer, Layer: layer, Epoch: uint64(layer - below - 1)}, at, n)
	return codes, err
}

// SnapshotUsage is the data of a snapshot in bytes, without blocks of zeros.
type SnapshotUsage struct {
	Data    int64
	Written int64 // the part of Data that was written since the previous snapshot
}

// MeasureLater measures snapshots that follow this one in the same file, the oldest first. None may
// be smaller than its predecessor. It reads the table of each layer once.
func (s *Snapshot) MeasureLater(ctx context.Context, later []*metapb.Snapshot) ([]SnapshotUsage, error) {
	if len(later) == 0 {
		return nil, nil
	}
	last := later[len(later)-1]
	tables, err := s.c.openTables(ctx, s.file, last.Layer, last.Size)
	if err != nil {
		return nil, err
	}
	tables.parent = s.parent // for its parts
	usage := make([]SnapshotUsage, len(later))
	for at, n := range tables.parts() {
		hasData := make([]bool, wholeBlocks(n)/block.Size)
		if at < s.size {
			if hasData, err = s.shown(ctx, at, n); err != nil {
				return nil, err
			}
		}
		below := s.layer
		for i, next := range later {
			codes, err := tables.layerCodes(ctx, below, next.Layer, at, n)
			if errors.Is(err, errMerged) {
				err = fmt.Errorf("cannot measure the snapshots of %s: %w", s.path, ErrSnapshotDeleted)
			}
			if err != nil {
				return nil, err
			}
			usage[i].addLayer(hasData, codes, wholeSectors(int64(next.Size))-at)
			below = next.Layer
		}
	}
	return usage, nil
}

// addLayer applies a layer's codes to the blocks of a part, and counts the first n bytes.
func (u *SnapshotUsage) addLayer(hasData []bool, codes []uint32, n int64) {
	for i := range hasData {
		written := i < len(codes) && codes[i] != chunk.Absent
		if written {
			hasData[i] = !chunk.ReadsZero(codes[i])
		}
		if length := lengthOf(i, n); hasData[i] && length > 0 {
			if u.Data += length; written {
				u.Written += length
			}
		}
	}
}

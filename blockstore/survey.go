package blockstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

// Survey is how much space a volume takes on each replica, in bytes. Blocks of zeros take none.
type Survey struct {
	Size int64
	Data int64 // that a reader of the volume sees
	Own  int64 // the part of Data written since the newest snapshot, or since the volume was created: only the volume has it
	Kept int64 // written before, and kept because a snapshot or the volume still has it; without the data of the parent
}

// Survey reads the tables of a volume's chunks and sums them up. Another client may have the volume
// open; writes during the survey are counted in part.
func (c *Client) Survey(ctx context.Context, path string) (s Survey, err error) {
	for {
		s, err = c.survey(ctx, path)
		if !errors.Is(err, errMerged) && !errors.Is(err, ErrSnapshotDeleted) { // otherwise snapshots were deleted meanwhile: try again
			return s, err
		}
	}
}

func (c *Client) survey(ctx context.Context, path string) (sum Survey, err error) {
	f, err := c.meta.Lookup(ctx, &metapb.LookupRequest{Path: path})
	if err != nil {
		return sum, fmt.Errorf("cannot inspect %s: %w", path, err)
	}
	if f.Directory || len(f.Layers) == 0 {
		return sum, fmt.Errorf("cannot inspect %s: %w", path, block.ErrNotFound)
	}
	snapshots, err := c.meta.ListSnapshots(ctx, &metapb.ListSnapshotsRequest{Path: path})
	if err != nil {
		return sum, fmt.Errorf("cannot inspect %s: %w", path, err)
	}
	last := f.Layers[len(f.Layers)-1]
	layers := []uint32{last}
	for _, s := range snapshots.Snapshots {
		if s.File == f.Id && !s.Deleting && s.Layer < last {
			layers = append(layers, s.Layer)
		}
	}
	slices.Sort(layers)
	now, err := c.newSnapshot(ctx, path, f, &metapb.Snapshot{Layer: last, Size: f.Size}, 0)
	if err != nil {
		return sum, err
	}
	defer now.Close()
	sum.Size = now.size
	part := min(wire.MaxSums*block.Size, int64(1)<<now.shift)
	for _, at := range now.partsWithChunks(part) {
		if err := now.count(ctx, layers, at, min(part, now.size-at), &sum); err != nil {
			return sum, err
		}
	}
	return sum, nil
}

// partsWithChunks divides the snapshot into parts of a size, and returns the sorted offsets of
// those in which it or one of its parents has a chunk.
func (s *Snapshot) partsWithChunks(part int64) (offsets []int64) {
	for _, of := range s.levels() {
		of.mu.Lock()
		for index := range of.chunks {
			from := int64(index) << of.shift
			for at := from - from%part; at < min(from+1<<of.shift, s.size); at += part {
				offsets = append(offsets, at)
			}
		}
		of.mu.Unlock()
	}
	slices.Sort(offsets)
	return slices.Compact(offsets)
}

// count adds a range within a chunk. layers are the file's layers that have blocks. Blocks of the
// last layer always count as data, as they may have been written after the extents were read.
func (s *Snapshot) count(ctx context.Context, layers []uint32, at, n int64, sum *Survey) error {
	shown, err := s.shown(ctx, at, n)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, snapshotWait)
	defer cancel()
	below := uint32(0)
	for _, layer := range layers {
		codes, _, err := s.codes(ctx, wire.Call{Op: wire.OpTableLayer, Layer: layer, Epoch: uint64(layer - below - 1)}, at, n)
		if err != nil {
			return err
		}
		for i, code := range codes {
			switch {
			case !chunk.HasData(code):
			case layer == s.layer:
				sum.Own += lengthOf(i, n)
				shown[i] = true
			default:
				sum.Kept += lengthOf(i, n)
			}
		}
		below = layer
	}
	for i, is := range shown {
		if is {
			sum.Data += lengthOf(i, n)
		}
	}
	return nil
}

// shown reports for each block of a range whether it has data.
func (s *Snapshot) shown(ctx context.Context, at, n int64) ([]bool, error) {
	blocks := make([]bool, wholeBlocks(n)/block.Size)
	extents, err := s.Extents(ctx, at, n, len(blocks)+maxDepth)
	for _, x := range extents {
		for i := (x.Offset - at) / block.Size; x.Allocated && i*block.Size < x.Offset-at+x.Length; i++ {
			blocks[i] = true
		}
	}
	return blocks, err
}

// lengthOf returns the length of the i-th block of a range of n bytes: the last one may be shorter.
func lengthOf(i int, n int64) int64 { return min(block.Size, n-int64(i)*block.Size) }

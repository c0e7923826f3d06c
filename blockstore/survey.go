package blockstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/meta/metapb"
)

// Survey is how much space a volume takes on each replica, in bytes. Blocks of zeros take none.
type Survey struct {
	Size int64
	Data int64 // that a reader of the volume sees
	Own  int64 // the part of Data written since the newest snapshot, or since the volume was created: only the volume has it
	Kept int64 // written before, and kept because a snapshot or the volume still has it; without the data of other volumes
	// Deleted is the part of Kept that belongs to deleted snapshots from before a rollback.
	Deleted int64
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
	snapshots, err := c.meta.ListSnapshots(ctx, &metapb.ListSnapshotsRequest{Path: path, Hidden: true})
	if err != nil {
		return sum, fmt.Errorf("cannot inspect %s: %w", path, err)
	}
	last := f.Layers[len(f.Layers)-1]
	layers := []uint32{last}
	for _, s := range snapshots.Snapshots {
		if s.File == f.Id && s.Layer < last {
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
	for at, n := range now.parts() {
		if err := now.count(ctx, layers, at, n, &sum); err != nil {
			return sum, err
		}
	}
	retired := slices.DeleteFunc(snapshots.Snapshots, func(s *metapb.Snapshot) bool { return s.File == f.Id })
	err = c.countRetired(ctx, retired, &sum)
	return sum, err
}

// countRetired adds the layers of snapshots that were taken before a rollback.
func (c *Client) countRetired(ctx context.Context, snapshots []*metapb.Snapshot, sum *Survey) error {
	slices.SortFunc(snapshots, func(a, b *metapb.Snapshot) int { return cmp.Compare(a.Layer, b.Layer) })
	below := map[uint64]uint32{} // by file
	for _, s := range snapshots {
		n, err := c.layerBytes(ctx, s, below[s.File])
		if err != nil {
			return err
		}
		if sum.Kept += n; s.Deleting {
			sum.Deleted += n
		}
		below[s.File] = s.Layer
	}
	return nil
}

// layerBytes returns the data in the layers of a snapshot's file above one, and up to its own.
func (c *Client) layerBytes(ctx context.Context, s *metapb.Snapshot, below uint32) (bytes int64, err error) {
	tables, err := c.openTables(ctx, s.File, s.Layer, s.Size)
	if status.Code(err) == codes.NotFound {
		return 0, ErrSnapshotDeleted
	} else if err != nil {
		return 0, err
	}
	for at, n := range tables.parts() {
		layer, err := tables.layerCodes(ctx, below, s.Layer, at, n)
		if err != nil {
			return 0, err
		}
		for i, code := range layer {
			if chunk.HasData(code) {
				bytes += lengthOf(i, n)
			}
		}
	}
	return bytes, nil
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
	below := uint32(0)
	for _, layer := range layers {
		codes, err := s.layerCodes(ctx, below, layer, at, n)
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

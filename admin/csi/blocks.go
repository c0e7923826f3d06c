package csi

import (
	"context"
	"errors"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
)

// maxRanges is the maximum number of ranges in one message.
const maxRanges = 4096

// GetMetadataAllocated streams the ranges of a snapshot that contain data.
func (c *controller) GetMetadataAllocated(r *spec.GetMetadataAllocatedRequest, stream spec.SnapshotMetadata_GetMetadataAllocatedServer) error {
	ctx := stream.Context()
	return c.withSnapshots(ctx, []string{r.GetSnapshotId()}, func(open []*blockstore.Snapshot) error {
		s := open[0]
		withData := func(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
			extents, err := s.Extents(ctx, offset, length, limit)
			return views.Map(extents, func(e block.Extent) block.Extent { e.Allocated = !e.Zero; return e }), err
		}
		return sendRanges(ctx, withData, s.Size(), r, func(ranges []*spec.BlockMetadata) error {
			return stream.Send(&spec.GetMetadataAllocatedResponse{
				BlockMetadataType: spec.BlockMetadataType_VARIABLE_LENGTH, VolumeCapacityBytes: s.Size(), BlockMetadata: ranges})
		})
	})
}

// GetMetadataDelta streams the ranges that were written or discarded between two snapshots of a
// volume.
func (c *controller) GetMetadataDelta(r *spec.GetMetadataDeltaRequest, stream spec.SnapshotMetadata_GetMetadataDeltaServer) error {
	ctx := stream.Context()
	return c.withSnapshots(ctx, []string{r.GetBaseSnapshotId(), r.GetTargetSnapshotId()}, func(open []*blockstore.Snapshot) error {
		base, target := open[0], open[1]
		changed := func(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
			changes, err := target.Changed(ctx, base, offset, length, limit)
			if errors.Is(err, blockstore.ErrNotComparable) {
				err = invalidf("snapshot %s is not an earlier snapshot of the same volume as %s", r.GetBaseSnapshotId(), r.GetTargetSnapshotId())
			}
			return views.Map(changes, func(c block.Change) block.Extent {
				return block.Extent{Offset: c.Offset, Length: c.Length, Allocated: c.Changed}
			}), err
		}
		return sendRanges(ctx, changed, target.Size(), r, func(ranges []*spec.BlockMetadata) error {
			return stream.Send(&spec.GetMetadataDeltaResponse{
				BlockMetadataType: spec.BlockMetadataType_VARIABLE_LENGTH, VolumeCapacityBytes: target.Size(), BlockMetadata: ranges})
		})
	})
}

// withSnapshots opens snapshots for the duration of use.
func (c *controller) withSnapshots(ctx context.Context, ids []string, use func([]*blockstore.Snapshot) error) error {
	client, err := c.Admin.BlockClient()
	if err != nil {
		return err
	}
	defer client.Close()
	var open []*blockstore.Snapshot
	for _, id := range ids {
		found, err := c.snapshot(ctx, id)
		if err != nil {
			return err
		}
		s, err := client.OpenSnapshot(ctx, "/"+found.Volume, id)
		if err != nil {
			return c.Admin.Explain("snapshot "+id, err)
		}
		defer s.Close()
		open = append(open, s)
	}
	return use(open)
}

type rangeRequest interface {
	GetStartingOffset() int64
	GetMaxResults() int32
}

// sendRanges sends the extents that list marks as allocated, in ascending order. It sends at least
// one message, so that the caller learns the size of the volume.
func sendRanges(ctx context.Context, list backup.Changed, size int64, r rangeRequest, send func([]*spec.BlockMetadata) error) error {
	limit := int(r.GetMaxResults())
	switch {
	case r.GetStartingOffset() < 0 || r.GetStartingOffset() > size:
		return status.Errorf(codes.OutOfRange, "the starting offset %d is outside the snapshot, which has %d bytes", r.GetStartingOffset(), size)
	case limit < 0:
		return invalidf("the maximum number of results must not be negative")
	case r.GetStartingOffset() == size:
		return send(nil)
	case limit == 0 || limit > maxRanges:
		limit = maxRanges
	}
	var batch []*spec.BlockMetadata
	for at := r.GetStartingOffset() / block.Size * block.Size; at < size; {
		extents, err := list(ctx, at, size-at, maxRanges)
		if err != nil {
			return err
		}
		for _, e := range extents {
			if at = e.Offset + e.Length; !e.Allocated {
				continue
			}
			if len(batch) == limit {
				if err := send(batch); err != nil {
					return err
				}
				batch = nil
			}
			batch = append(batch, &spec.BlockMetadata{ByteOffset: e.Offset, SizeBytes: e.Length})
		}
	}
	return send(batch)
}

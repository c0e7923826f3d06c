package target

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"pstorage/blockstore/block"
	"pstorage/blockstore/files"
	"pstorage/meta/metapb"
	"pstorage/target/fuse"
)

// MountSnapshots returns the snapshots of a cluster's volumes for a mount. The metadata servers
// tell by inodes which folder has a number.
func MountSnapshots(volumes *Volumes, inodes metapb.FilesClient) fuse.Snapshots {
	return mountSnapshots{volumes, inodes}
}

// mountSnapshots implements fuse.Snapshots with the volumes of a cluster.
type mountSnapshots struct {
	volumes *Volumes
	inodes  metapb.FilesClient
}

// In implements fuse.Snapshots.
func (m mountSnapshots) In(ctx context.Context, folder files.ID, volume string) ([]fuse.Snapshot, error) {
	in, err := m.path(ctx, folder)
	if err != nil {
		return nil, err
	}
	request := &metapb.ListSnapshotsRequest{All: volume == ""}
	if volume != "" {
		request.Path = path.Join(in, volume)
	}
	reply, err := m.volumes.meta.ListSnapshots(ctx, request)
	if err != nil {
		return nil, err
	}
	var all []fuse.Snapshot
	for _, s := range reply.Snapshots {
		if path.Dir(s.Path) == in && len(s.Id) == 16 && !s.Deleting {
			id := uuid.UUID(s.Id)
			all = append(all, fuse.Snapshot{ID: id, Name: path.Base(s.Path) + "@" + cmp.Or(s.Name, id.String()),
				Size: int64(s.Size), Created: time.Unix(s.CreatedUnix, 0)})
		}
	}
	slices.SortFunc(all, func(a, b fuse.Snapshot) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// Open implements fuse.Snapshots.
func (m mountSnapshots) Open(ctx context.Context, folder files.ID, s fuse.Snapshot) (block.Device, error) {
	in, err := m.path(ctx, folder)
	if err != nil {
		return nil, err
	}
	volume := s.Name[:strings.LastIndexByte(s.Name, '@')]
	device, _, err := m.volumes.Open(ctx, strings.TrimPrefix(path.Join(in, volume), "/")+"@"+uuid.UUID(s.ID).String())
	return device, err
}

func (m mountSnapshots) path(ctx context.Context, folder files.ID) (string, error) {
	inode, err := m.inodes.FindInode(ctx, &metapb.FindInodeRequest{Id: uint64(folder)})
	if err != nil {
		return "", err
	}
	return inode.Path, nil
}

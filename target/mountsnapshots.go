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
	request := &metapb.ListSnapshotsRequest{All: volume == "", Kept: true}
	if volume != "" {
		request.Path = path.Join(in, volume)
	}
	reply, err := m.volumes.meta.ListSnapshots(ctx, request)
	if err != nil {
		return nil, err
	}
	var all []fuse.Snapshot
	taken := map[string]bool{}
	for _, s := range slices.SortedFunc(slices.Values(reply.Snapshots), byClaimToName) {
		if path.Dir(s.Path) != in || len(s.Id) != 16 || s.Deleting {
			continue
		}
		shown, file := fuse.Snapshot{ID: uuid.UUID(s.Id), Volume: path.Base(s.Path), Size: int64(s.Size), Created: time.Unix(s.CreatedUnix, 0)}, s.Path
		if kept := s.KeptFile; kept != nil {
			shown.Deleted, file = &files.Info{Mode: kept.Mode, UID: kept.Uid, GID: kept.Gid}, kept.Path
		}
		if shown.Name = path.Base(file) + "@" + s.Name; s.Name == "" || taken[shown.Name] {
			shown.Name = path.Base(file) + "@" + uuid.UUID(s.Id).String()
		}
		all, taken[shown.Name] = append(all, shown), true
	}
	slices.SortFunc(all, func(a, b fuse.Snapshot) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// byClaimToName orders snapshots that may have the same name: that of the present file comes first,
// and then those of deleted files, the newest first.
func byClaimToName(a, b *metapb.Snapshot) int {
	switch {
	case a.VolumeDeleted == b.VolumeDeleted:
		return cmp.Or(cmp.Compare(b.CreatedUnix, a.CreatedUnix), cmp.Compare(b.File, a.File))
	case a.VolumeDeleted:
		return 1
	}
	return -1
}

// Open implements fuse.Snapshots.
func (m mountSnapshots) Open(ctx context.Context, folder files.ID, s fuse.Snapshot) (block.Device, error) {
	in, err := m.path(ctx, folder)
	if err != nil {
		return nil, err
	}
	device, _, err := m.volumes.Open(ctx, strings.TrimPrefix(path.Join(in, s.Volume), "/")+"@"+uuid.UUID(s.ID).String())
	return device, err
}

func (m mountSnapshots) path(ctx context.Context, folder files.ID) (string, error) {
	inode, err := m.inodes.FindInode(ctx, &metapb.FindInodeRequest{Id: uint64(folder)})
	if err != nil {
		return "", err
	}
	return inode.Path, nil
}

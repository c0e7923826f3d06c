package target

import (
	"context"
	"errors"
	"path"
	"strings"

	"github.com/google/uuid"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// A snapshot is opened as VOLUME@NAME or VOLUME@UUID. The name begins after the last "@". If a
// volume has exactly this name, the volume takes precedence.

// snapshotName names a snapshot.
type snapshotName struct{ path, name string }

// snapshotNamed parses the name of a snapshot. ok is false if the name is that of a volume, or
// cannot be that of a snapshot.
func (v *Volumes) snapshotNamed(ctx context.Context, name string) (f snapshotName, ok bool, err error) {
	at := strings.LastIndexByte(name, '@')
	if at <= 0 || at == len(name)-1 {
		return f, false, nil
	}
	f = snapshotName{path: "/" + name[:at], name: name[at+1:]}
	if f.path != path.Clean(f.path) || strings.HasPrefix(name, removedDirectory) {
		return f, false, nil
	}
	_, _, err = v.describe(ctx, name, "/"+name)
	if errors.Is(err, block.ErrNotFound) {
		return f, true, nil
	}
	return f, false, err
}

// describeSnapshot describes a snapshot without opening it.
func (v *Volumes) describeSnapshot(ctx context.Context, name string, f snapshotName) (block.VolumeInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	rep, err := v.meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Path: f.path, Name: f.name, ReadsParent: true, KnowsMasks: true})
	if err != nil {
		return block.VolumeInfo{}, explain(err)
	}
	s := rep.GetSnapshot()
	if len(s.GetId()) != 16 {
		return block.VolumeInfo{}, errors.New("the metadata servers returned an invalid description of the snapshot")
	}
	return block.VolumeInfo{Name: name, Size: int64(s.Size), ID: [16]byte(s.Id), ReadOnly: true}, nil
}

// useSnapshot opens a snapshot, or shares one that is open. The key is the snapshot's UUID, since
// another snapshot may get the name after it was deleted.
func (v *Volumes) useSnapshot(ctx context.Context, name string, f snapshotName) (block.Device, block.VolumeInfo, error) {
	info, err := v.describeSnapshot(ctx, name, f)
	if err != nil {
		return nil, block.VolumeInfo{}, err
	}
	f.name = uuid.UUID(info.ID).String()
	d, _, err := v.share(ctx, "/"+f.name, f.path, f.open, nil) // no volume's name begins with a slash
	if err != nil {
		return nil, block.VolumeInfo{}, err
	}
	return d, info, nil
}

// snapshot is the device of a snapshot.
type snapshot interface {
	block.Device
	// changed returns what was written since an older snapshot.
	changed(ctx context.Context, since snapshot, offset, length int64, limit int) ([]block.Change, error)
}

// open is the opener of a snapshot.
func (f snapshotName) open(ctx context.Context, e *sharedVolume) (block.Device, error) {
	device, err := e.volumes.openSnapshot(ctx, f.path, f.name)
	return device, explain(err)
}

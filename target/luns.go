package target

import (
	"context"
	"errors"
	"path"
	"strings"

	"pstorage/blockstore/block"
)

// lunFolder has the volumes that were created with their LUNs. They are served only as such LUNs,
// and so is any other volume while it is a LUN.
const lunFolder = "iscsi/"

// LUNs is the catalog of the volumes of the LUNs of registered iSCSI targets. It opens the volumes
// that a target names, and lists none.
type LUNs struct{ volumes *Volumes }

// LUNs returns that catalog.
func (v *Volumes) LUNs() LUNs { return LUNs{v} }

// List implements block.Catalog.
func (LUNs) List(context.Context) ([]block.VolumeInfo, error) { return nil, nil }

// Lookup describes a LUN's volume without opening it.
func (l LUNs) Lookup(ctx context.Context, name string) (block.VolumeInfo, error) {
	if name == "" || path.Clean("/"+name) != "/"+name {
		return block.VolumeInfo{}, block.ErrNotFound
	}
	info, f, err := l.volumes.describe(ctx, name, "/"+name)
	if err == nil && f.Target == "" && !inLUNFolder(name) {
		return block.VolumeInfo{}, block.ErrNotFound
	}
	return info, err
}

func inLUNFolder(name string) bool {
	return strings.HasPrefix(name, lunFolder) && path.Clean(name) == name
}

// Open implements block.Catalog.
func (l LUNs) Open(ctx context.Context, name string) (block.Device, block.VolumeInfo, error) {
	if !inLUNFolder(name) {
		if _, err := l.Lookup(ctx, name); err != nil {
			return nil, block.VolumeInfo{}, err
		}
	}
	return l.volumes.use(ctx, name, "/"+name)
}

// hideLUN fails if a volume of a catalog is a LUN. Any other access to it would bypass the target's
// initiator list and its reservations.
func hideLUN(ctx context.Context, c block.Catalog, name string) error {
	v, ok := c.(*Volumes)
	if !ok {
		return nil
	}
	switch _, err := v.LUNs().Lookup(ctx, name); {
	case err == nil:
		return block.ErrNotFound
	case errors.Is(err, block.ErrNotFound):
		return nil
	default:
		return err
	}
}

// openUnlessLUN opens a volume that is not a LUN. It checks again under the lease, because a volume
// can become a LUN until then.
func openUnlessLUN(ctx context.Context, c block.Catalog, name string) (block.Device, block.VolumeInfo, error) {
	if err := hideLUN(ctx, c, name); err != nil {
		return nil, block.VolumeInfo{}, err
	}
	d, info, err := c.Open(ctx, name)
	if err != nil {
		return nil, info, err
	}
	if err := hideLUN(ctx, c, name); err != nil {
		return nil, block.VolumeInfo{}, errors.Join(err, d.Close())
	}
	return d, info, nil
}

// Release closes an unused volume at once, and returns when it is closed: then another node may
// open it. A volume in use closes with its last user, or with force at once. Requests that wait
// there then fail. They were not acknowledged, and the next holder fences this one before anything
// else (R5), so they are not written later either.
func (l LUNs) Release(ctx context.Context, name string, force bool) error {
	return l.volumes.release(ctx, name, force)
}

// warm opens a LUN's volume, and keeps it open until ctx ends. The idle timeout begins then.
func (l LUNs) warm(ctx context.Context, name string) error {
	d, _, err := l.Open(ctx, name)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = d.Close() }) // ends this use, without an error
	return nil
}

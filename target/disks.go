package target

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/google/uuid"

	"pstorage/blockstore/block"
	"pstorage/blockstore/files"
	"pstorage/internal/claim"
	"pstorage/meta/metapb"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
	"pstorage/ploop/namespace"
)

// A file FOLDER/DiskDescriptor.xml is served as the ploop disk that it describes, and
// FOLDER/DiskDescriptor.xml@UUID as the disk's snapshot. The images are volumes themselves. Nobody
// can open one while the disk is in use.

// diskName names a ploop disk, or a snapshot of it.
type diskName struct {
	path  string          // of the descriptor
	state descriptor.GUID // as the user has named it; empty: the top
}

// ServeDisks has ploop disks be served as such. It is called before anything is opened.
func (v *Volumes) ServeDisks(disks *namespace.Disks) {
	v.disks = disks
	disks.OnWanted(v.releaseDisks)
}

// releaseDisks closes the disks that have no users, because another client waits for one.
func (v *Volumes) releaseDisks() {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, e := range v.shared {
		if namespace.IsDisk(e.path) {
			e.closeAtOnce = true
			e.idle()
		}
	}
}

// diskNamed parses the name of a disk or of its snapshot. ok is false if the name is another one's.
func (v *Volumes) diskNamed(name string) (d diskName, ok bool) {
	d = diskName{path: "/" + name}
	if before, snapshot, has := strings.Cut(name, descriptor.Name+"@"); has {
		id, err := descriptor.ParseGUID(snapshot)
		if err != nil {
			return d, false
		}
		d = diskName{"/" + before + descriptor.Name, id}
	}
	_, clean := volumePath(d.path[1:])
	return d, v.disks != nil && clean && namespace.IsDisk(d.path)
}

// key returns the key of a state of the disk in Volumes.shared.
func (d diskName) key(state descriptor.GUID) string { return d.path[1:] + "@" + string(state) }

// keyOf returns the key of a volume, or of a disk's present state, in Volumes.shared.
func (v *Volumes) keyOf(name string) string {
	if d, ok := v.diskNamed(name); ok && d.state == "" {
		return d.key(descriptor.Top)
	}
	return name
}

// describeDisk describes a disk without opening it. Its id is derived from that of its folder,
// which is never reused.
func (v *Volumes) describeDisk(ctx context.Context, name string, d diskName) (block.VolumeInfo, error) {
	info, _, err := v.resolveDisk(ctx, name, d)
	return info, err
}

// diskState identifies a state of a disk, whatever the disk is called.
type diskState struct {
	directory files.ID
	id        descriptor.GUID
}

// resolveDisk is describeDisk, and also identifies the state.
func (v *Volumes) resolveDisk(ctx context.Context, name string, d diskName) (info block.VolumeInfo, _ diskState, err error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	cluster, err := v.clusterID(ctx)
	if err != nil {
		return info, diskState{}, err
	}
	described, directory, err := v.disks.Describe(ctx, d.path)
	if err != nil {
		return info, diskState{}, explainDisk(err)
	}
	state := descriptor.Top
	if d.state != "" {
		state = described.Resolve(d.state)
	}
	if s := described.Find(state); s == nil || s.Temporary != "" {
		return info, diskState{}, fmt.Errorf("%s: cannot find snapshot %s: %w", d.path, d.state, block.ErrNotFound)
	}
	id := uuid.NewSHA1(cluster, append(binary.BigEndian.AppendUint64([]byte("ploop"), uint64(directory)), state...))
	info = block.VolumeInfo{Name: name, Size: described.Size, ID: id, ReadOnly: state != descriptor.Top || described.Split()}
	if state == descriptor.Top {
		f, err := v.meta.Lookup(ctx, &metapb.LookupRequest{Path: path.Dir(d.path)})
		if err != nil {
			return info, diskState{}, explain(err)
		}
		info.Contents, info.TakenOver = claim.DiskContents(described.Rollbacks, f.GetRollbacks()), f.GetTakenOver()
	}
	return info, diskState{directory, state}, nil
}

// explainDisk converts an error of a ploop disk to one that front ends can recognize.
func explainDisk(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, ploop.ErrNoSnapshot):
		return fmt.Errorf("%w: %w", block.ErrNotFound, err)
	case errors.Is(err, image.ErrBusy):
		return fmt.Errorf("%w: %w", ErrNotNow, err)
	}
	return explain(err)
}

// useDisk opens a disk or its snapshot, or shares one that is open.
func (v *Volumes) useDisk(ctx context.Context, name string, d diskName) (block.Device, block.VolumeInfo, error) {
	info, state, err := v.resolveDisk(ctx, name, d)
	if err != nil {
		return nil, info, err
	}
	open := func(ctx context.Context, e *sharedVolume) (block.Device, error) {
		e.directory = uint64(state.directory)
		if err := e.closeFormerNames(ctx); err != nil {
			return nil, err
		}
		disk, err := v.disks.OpenDevice(ctx, d.path, state.id, !info.ReadOnly)
		if err != nil {
			return nil, explainDisk(err)
		}
		// The open may have waited for a rollback, and used up ctx. None can follow it.
		if e.info, err = v.describeDisk(v.ctx, name, d); err == nil && e.info.ID != info.ID {
			err = fmt.Errorf("%w: %s was replaced while it was being opened", ErrNotNow, d.path)
		}
		if err != nil {
			return nil, errors.Join(err, disk.Close())
		}
		return disk, nil
	}
	keepsItsName := func(ctx context.Context, e *sharedVolume) (bool, error) {
		if e.info.ID != info.ID { // the directory was replaced
			return false, nil
		}
		uses, err := v.disks.UsesState(ctx, d.path, state.id)
		return uses, explainDisk(err)
	}
	device, opened, err := v.share(ctx, d.key(state.id), d.path, open, keepsItsName)
	if err != nil {
		return nil, info, err
	}
	info.Size, info.Contents = opened.Size, opened.Contents
	return device, info, nil
}

// closeFormerNames closes what is still open of a renamed disk, and has no users. The images can be
// written under only one name.
func (e *sharedVolume) closeFormerNames(ctx context.Context) error {
	var idle []*sharedVolume
	e.volumes.mu.Lock()
	for _, other := range e.volumes.shared {
		if other.device != nil && other.directory == e.directory && other.path != e.path && other.users == 0 {
			other.closeAtOnce, idle = true, append(idle, other)
			other.idle()
		}
	}
	e.volumes.mu.Unlock()
	for _, other := range idle {
		if err := other.awaitGone(ctx); err != nil {
			return err
		}
	}
	return nil
}

// checkImage fails if a volume is an image of a disk that is in use here. Its lease is this
// client's own already, and would be taken away from the disk.
func (v *Volumes) checkImage(ctx context.Context, e *sharedVolume) error {
	if v.disks == nil || !v.disks.InUse() {
		return nil
	}
	_, f, err := v.describe(ctx, e.name, e.path)
	if err == nil && v.disks.Uses(files.ID(f.Id)) {
		err = fmt.Errorf("%w: %s is an image of a ploop disk that is in use", ErrNotNow, e.path)
	}
	return err
}

// lunDisk is the ploop disk that a LUN shows. The LUN's own volume has no data: its lease says who
// serves the LUN, and persistent reservations belong to it.
type lunDisk struct {
	block.Device
	volume block.Device
}

// showDisk opens the disk that an open LUN shows; name is as in diskNamed, with a slash before it.
func (v *Volumes) showDisk(ctx context.Context, volume block.Device, name string) (block.Device, error) {
	d, ok := v.diskNamed(strings.TrimPrefix(name, "/"))
	if !ok {
		return nil, fmt.Errorf("%s is not a ploop disk: %w", name, block.ErrNotFound)
	}
	disk, _, err := v.useDisk(ctx, name, d)
	if err != nil {
		return nil, err
	}
	return lunDisk{disk, volume}, nil
}

// Close implements block.Device.
func (d lunDisk) Close() error { return errors.Join(d.Device.Close(), d.volume.Close()) }

// Lease implements leased.
func (d lunDisk) Lease() (file, epoch uint64, client [16]byte) {
	if l, ok := d.volume.(leased); ok {
		return l.Lease()
	}
	return 0, 0, client
}

// OnLoss implements block.Lossy.
func (d lunDisk) OnLoss(f func()) (stop func()) { return block.OnLoss(d.Device, f) }

// Unheard implements block.Lossy.
func (d lunDisk) Unheard() { block.Unheard(d.Device) }

// Resumed implements block.Lossy.
func (d lunDisk) Resumed() { block.Resumed(d.Device) }

// isImageOf reports whether a volume is in the folder of a disk.
func isImageOf(disk, volume string) bool {
	return namespace.IsDisk(disk) && strings.HasPrefix("/"+volume, path.Dir(disk)+"/")
}

package target

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
	"pstorage/ploop/namespace"
	"pstorage/target/forward"
)

const (
	// idleTimeout is how long a volume stays open without users.
	idleTimeout = 3 * time.Second
	// openTimeout is how long opening a volume may take: longer than it takes until the lease of a
	// holder that died expires.
	openTimeout = 12 * time.Second
	// rpcTimeout limits a call to the metadata servers. It is longer than an election takes at worst,
	// as when the leader hangs while another server catches up: a client that connects then has to
	// wait, and not be refused.
	rpcTimeout = 10 * time.Second
)

// Volumes is the catalog of a cluster's volumes: the regular files of its namespace. The name of a
// volume is its path without the first slash. Snapshots are not listed; they are opened as
// "volume@snapshot" (snapshots.go).
type Volumes struct {
	meta metapb.MetaClient
	open func(ctx context.Context, path string) (block.Device, error)

	client   *blockstore.Client
	roomWait time.Duration
	node     *forward.Node // nil: volumes are not shared with other front ends

	openSnapshot func(ctx context.Context, path, name string) (snapshot, error)
	disks        *namespace.Disks // nil: descriptors of ploop disks are files like others

	ctx    context.Context // for opening volumes; ends with Close
	cancel context.CancelFunc

	spaceMonitor *spaceMonitor
	cluster      metapb.ClusterIDCache
	masks        maskCache

	mu     sync.Mutex
	closed bool
	shared map[string]*sharedVolume
}

// NewVolumes returns the catalog. It opens a volume, and so takes the volume's lease, at its first
// use. When the cluster is full, writes wait up to roomWait for space.
func NewVolumes(client *blockstore.Client, meta metapb.MetaClient, roomWait time.Duration) *Volumes {
	v := newVolumes(meta, func(ctx context.Context, path string) (block.Device, error) {
		v, err := client.Open(ctx, path, blockstore.OpenOptions{RoomWait: roomWait, KeepsLength: true})
		if err != nil {
			return nil, err
		}
		return v, nil
	})
	v.client, v.roomWait = client, roomWait
	v.openSnapshot = func(ctx context.Context, path, name string) (snapshot, error) {
		s, err := client.OpenSnapshot(ctx, path, name)
		if err != nil {
			return nil, err
		}
		s.EnforceLimits()
		s.WaitLikeVolume()
		return volumeSnapshot{s}, nil
	}
	return v
}

func newVolumes(meta metapb.MetaClient, open func(context.Context, string) (block.Device, error)) *Volumes {
	v := &Volumes{meta: meta, open: open, shared: map[string]*sharedVolume{}}
	v.ctx, v.cancel = context.WithCancel(context.Background())
	v.spaceMonitor = newSpaceMonitor(v.ctx, meta)
	return v
}

// List implements block.Catalog.
func (v *Volumes) List(ctx context.Context) ([]block.VolumeInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	cluster, err := v.clusterID(ctx)
	if err != nil {
		return nil, err
	}
	reply, err := v.meta.List(ctx, &metapb.ListRequest{Path: "/", Recursive: true, Volumes: true})
	if err != nil {
		return nil, explain(err)
	}
	out := make([]block.VolumeInfo, 0, len(reply.Files))
	for _, f := range reply.Files {
		if name, ok := volumeName(f.Path); ok && !f.Directory && f.Link == "" && f.Target == "" {
			info := newInfo(cluster, name, f)
			if d, ok := v.diskNamed(name); ok {
				if info, err = v.describeDisk(ctx, name, d); err != nil {
					continue // it is damaged, or was removed meanwhile
				}
			}
			out = append(out, info)
		}
	}
	slices.SortFunc(out, func(a, b block.VolumeInfo) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// Lookup describes one volume, or snapshot, without opening it.
func (v *Volumes) Lookup(ctx context.Context, name string) (block.VolumeInfo, error) {
	if d, ok := v.diskNamed(name); ok {
		return v.describeDisk(ctx, name, d)
	}
	if f, ok, err := v.snapshotNamed(ctx, name); err != nil {
		return block.VolumeInfo{}, err
	} else if ok {
		return v.describeSnapshot(ctx, name, f)
	}
	path, ok := volumePath(name)
	if !ok {
		return block.VolumeInfo{}, block.ErrNotFound
	}
	info, _, err := v.describe(ctx, name, path)
	return info, err
}

// describe returns the description of a volume, and its file.
func (v *Volumes) describe(ctx context.Context, name, path string) (info block.VolumeInfo, f *metapb.FileInfo, err error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	cluster, err := v.clusterID(ctx)
	if err != nil {
		return info, nil, err
	}
	f, err = v.meta.Lookup(ctx, &metapb.LookupRequest{Path: path})
	if err != nil {
		return info, nil, explain(err)
	}
	if f.Directory || f.Link != "" {
		return info, nil, block.ErrNotFound
	}
	return newInfo(cluster, name, f), f, nil
}

func (v *Volumes) clusterID(ctx context.Context) (uuid.UUID, error) {
	id, err := v.cluster.Get(ctx, v.meta)
	if err == nil && id == uuid.Nil {
		return id, errors.New("the metadata servers did not return the cluster ID")
	}
	return id, explain(err)
}

// newInfo makes the description of a volume.
func newInfo(cluster uuid.UUID, name string, f *metapb.FileInfo) block.VolumeInfo {
	size := (f.Size + block.SectorSize - 1) / block.SectorSize * block.SectorSize // as blockstore opens a file of a mount
	return block.VolumeInfo{Name: name, Size: int64(size), ID: f.SerialNumber(cluster), Contents: f.Id, Unused: f.Epoch <= 1, TakenOver: f.TakenOver}
}

// removedDirectory has the files that a mount deleted while they were open. Their exports stay
// with the former names, so nothing would restrict access to them or their snapshots.
const removedDirectory = ".removed/"

func volumePath(name string) (clean string, ok bool) {
	clean = path.Clean("/" + name)
	return clean, clean == "/"+name && clean != "/" && !strings.HasPrefix(name, lunFolder) && !strings.HasPrefix(name, removedDirectory)
}

func volumeName(path string) (name string, ok bool) {
	name = strings.TrimPrefix(path, "/")
	_, ok = volumePath(name)
	return name, ok
}

// topLevel is the part of a catalog that iSCSI serves with a target for each volume. The name of a
// target has no slashes (RFC 7143, 4.2.7.2).
type topLevel struct{ block.Catalog }

func (t topLevel) List(ctx context.Context) ([]block.VolumeInfo, error) {
	all, err := t.Catalog.List(ctx)
	return slices.DeleteFunc(all, func(v block.VolumeInfo) bool { return strings.Contains(v.Name, "/") }), err
}

// Lookup describes a volume, or a snapshot, without opening it.
func (t topLevel) Lookup(ctx context.Context, name string) (block.VolumeInfo, error) {
	if strings.Contains(name, "/") {
		return block.VolumeInfo{}, block.ErrNotFound
	}
	return block.Lookup(ctx, t.Catalog, name)
}

func (t topLevel) Open(ctx context.Context, name string) (block.Device, block.VolumeInfo, error) {
	if strings.Contains(name, "/") {
		return nil, block.VolumeInfo{}, block.ErrNotFound
	}
	return t.Catalog.Open(ctx, name)
}

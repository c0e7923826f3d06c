package block

import (
	"context"
	"errors"
)

// ErrNotFound: the catalog has no volume with that name.
var ErrNotFound = errors.New("no such volume")

// ErrDetached means that this host may not open the volume until it is attached to it.
var ErrDetached = errors.New("the volume is not attached to this host")

// VolumeInfo describes a volume without opening it.
type VolumeInfo struct {
	Name     string   // without a leading slash
	Size     int64    // bytes
	ID       [16]byte // stays the same after renames, restarts and moves; unique across clusters
	ReadOnly bool
	// Contents changes when the volume's data are replaced as a whole, as by a switch to a
	// snapshot; 0: not known.
	Contents uint64
	// Unused: no client had the volume open before the current one.
	Unused bool
	// TakenOver: a forced promotion may have dropped writes that clients of another cluster made.
	TakenOver bool
}

// Catalog is the set of volumes that a front end can serve. All methods may be called from any
// goroutine.
type Catalog interface {
	// List returns the volumes, sorted by name.
	List(ctx context.Context) ([]VolumeInfo, error)
	// Open opens a volume. The caller closes the returned device once for each Open. Several front
	// ends and connections share one underlying device.
	Open(ctx context.Context, name string) (Device, VolumeInfo, error)
}

// Lookup describes one volume of a catalog without opening it. It uses the catalog's own Lookup
// method if there is one, else its list.
func Lookup(ctx context.Context, c Catalog, name string) (VolumeInfo, error) {
	if own, ok := c.(interface {
		Lookup(ctx context.Context, name string) (VolumeInfo, error)
	}); ok {
		return own.Lookup(ctx, name)
	}
	list, err := c.List(ctx)
	if err != nil {
		return VolumeInfo{}, err
	}
	for _, v := range list {
		if v.Name == name {
			return v, nil
		}
	}
	return VolumeInfo{}, ErrNotFound
}

package block

import "context"

// Change is a range of a device. Either all of its bytes were written since an older state of the
// device, or none.
type Change struct {
	Offset, Length int64
	Changed        bool
	Zero           bool // the range has changed, and reads as zeros
}

// Changes reports what was written to a device since an older state of it. The caller closes it
// once.
type Changes interface {
	// Changed describes a range from offset on as changes in order and without gaps, no more than
	// most. They may end before the range does.
	Changed(ctx context.Context, offset, length int64, most int) ([]Change, error)
	Close() error
}

// State is an older state of a volume. When it is deleted, another may get its name, but never its
// ID.
type State struct {
	Name string
	ID   [16]byte
}

// Historian is a Catalog that knows older states of some of its volumes.
type Historian interface {
	// Older returns the older states that changes can be reported against, the newest first.
	Older(ctx context.Context, name string) ([]State, error)
	// Since returns the changes to a volume since one of its older states. v is the VolumeInfo that
	// Open has returned, older the state's ID.
	Since(ctx context.Context, v VolumeInfo, older [16]byte) (Changes, error)
}

package drive

import "errors"

// Errors that callers handle differently.
var (
	// ErrNoDisk: the path is no whole disk.
	ErrNoDisk = errors.New("not a whole disk")
	// ErrInUse: the disk or one of its partitions is mounted, part of another device, or open.
	ErrInUse = errors.New("in use")
	// ErrNotOwned: another host may have the file system mounted.
	ErrNotOwned = errors.New("the disk may be in use on another host")
	// ErrUnfit: the disk cannot hold a chunk server, whatever is on it.
	ErrUnfit = errors.New("cannot be prepared")
)

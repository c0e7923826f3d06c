package image

import (
	"errors"
	"fmt"
	"syscall"

	"pstorage/blockstore/block"
)

// Errors that callers handle differently. They are wrapped with the details.
var (
	// ErrFormat: the file is no ploop image.
	ErrFormat = errors.New("not a ploop image")
	// ErrLimit: the image is valid, but beyond the limits of this package.
	ErrLimit = errors.New("ploop image exceeds the supported limits")
	// ErrDamaged: the image contradicts itself. Check tells where, and Repair may help.
	ErrDamaged = errors.New("corrupt ploop image")
	// ErrBusy: another process uses the file.
	ErrBusy = errors.New("image is in use")
	// ErrKept: the image has features that this package cannot keep up to date, so it is not changed.
	ErrKept = errors.New("image uses unknown features and is read-only")
)

func damaged(format string, a ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrDamaged}, a...)...)
}

// noSpaceError is a block.ErrNoSpace with its own message, since the image may not be in a cluster.
type noSpaceError struct{ error }

func (e noSpaceError) Unwrap() []error { return []error{block.ErrNoSpace, e.error} }

// deviceError makes one of package block's errors of a file's.
func deviceError(err error) error {
	switch {
	case err == nil, errors.Is(err, block.ErrAbandoned):
		return err
	case errors.Is(err, block.ErrNoSpace), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return noSpaceError{err}
	}
	return fmt.Errorf("%w: %w", block.ErrIO, err)
}

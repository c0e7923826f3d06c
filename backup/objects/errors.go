package objects

import (
	"errors"
	"fmt"
)

// errStopped ends a listing whose caller needs no more objects.
var errStopped = errors.New("the listing was stopped")

// failed adds the operation and the object's location to an error. It returns nil for nil.
func failed(verb string, s Store, key string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot %s %s/%s: %w", verb, s, key, err)
}

func tooLarge(size int64) error {
	return fmt.Errorf("%w: it has %d bytes, and the limit is %d", ErrSize, size, MaxSize)
}

func outOfRange(offset int64, length int) error {
	return fmt.Errorf("%w: it does not have %d bytes at offset %d", ErrSize, length, offset)
}

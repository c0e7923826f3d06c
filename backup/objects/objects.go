// Package objects stores the immutable objects of a backup repository in a directory or in an S3
// bucket.
package objects

import (
	"context"
	"errors"
	"iter"
	"time"
)

// MaxSize is the size of the largest object.
const MaxSize = 64 << 20

// Errors that callers handle differently. Stores wrap them with the location and the next step.
var (
	ErrNotFound    = errors.New("the object does not exist")
	ErrExists      = errors.New("the object already exists")
	ErrSize        = errors.New("the object has an unexpected size")
	ErrNoBucket    = errors.New("the bucket or directory does not exist")
	ErrDenied      = errors.New("access is denied")
	ErrFull        = errors.New("the backup store is full")
	ErrUnavailable = errors.New("the backup store is unavailable")
	ErrNoLock      = errors.New("the store does not lock objects")
	// ErrNoRetention accompanies ErrNoLock if a bucket has object lock enabled.
	ErrNoRetention = errors.New("object lock is enabled, but the bucket has no default retention period")
	// ErrLockHidden accompanies ErrNoLock if the server does not reveal whether it locks objects.
	ErrLockHidden = errors.New("the credentials lack s3:GetBucketObjectLockConfiguration")
)

// Info describes an object.
type Info struct {
	Key      string
	Size     int64
	Modified time.Time // by the store's clock
}

// Store holds objects that are written once. A key consists of segments that are separated by
// slashes, and a segment of lowercase letters, digits and hyphens. No key is also a directory of
// other keys. No segment consists of a sibling directory's name, a hyphen and more, because some
// servers list such keys out of order.
//
// A request observes every Put and Delete that returned before it began. Methods retry temporary
// failures for a limited time, and are safe for concurrent use.
type Store interface {
	// Put creates an object atomically and durably. It succeeds if the object already has this
	// data, so that it can be repeated. If the object has other data, Put fails with ErrExists,
	// provided that the server supports conditional writes. It does not retain data.
	Put(ctx context.Context, key string, data []byte) error
	// Get returns an object. It fails with ErrSize if the object is larger than MaxSize.
	Get(ctx context.Context, key string) ([]byte, error)
	// ReadAt fills p from an offset of an object. It fails with ErrSize if the object ends earlier.
	ReadAt(ctx context.Context, key string, p []byte, offset int64) error
	// List yields the objects whose keys begin with prefix, in the byte order of their keys. It
	// requests a page only when the caller needs it. An error is the last value.
	List(ctx context.Context, prefix string) iter.Seq2[Info, error]
	// Delete removes an object. It succeeds if the object does not exist.
	Delete(ctx context.Context, key string) error
	// String returns the store's location, without credentials.
	String() string
}

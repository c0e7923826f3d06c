package objects

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
)

// Locker extends the object locks of a bucket, in the mode of the bucket's default retention.
type Locker struct {
	bucket  *bucket
	mode    minio.RetentionMode
	period  time.Duration
	enabled bool
}

// LockerOf reads the default retention of a store. It fails with ErrNoLock if there is none, or if
// the server does not reveal it.
func LockerOf(ctx context.Context, s Store) (*Locker, error) {
	b := bucketOf(s)
	if b == nil {
		return nil, fmt.Errorf("%v: %w; only an S3 bucket can", s, ErrNoLock)
	}
	l := &Locker{bucket: b}
	err := b.retry(ctx, func(client minio.Core) (bool, error) { return false, l.readDefault(ctx, client) })
	switch {
	case errors.Is(err, ErrUnavailable), ctx.Err() != nil:
		return nil, fmt.Errorf("cannot read the object lock configuration of %v: %w", b, errors.Join(err, ctx.Err()))
	case errors.Is(err, ErrDenied):
		return nil, fmt.Errorf("%v: %w, or %w: %v", b, ErrNoLock, ErrLockHidden, err)
	case err != nil:
		return nil, fmt.Errorf("%v: %w: %v", b, ErrNoLock, err)
	case l.period == 0 && l.enabled:
		return nil, fmt.Errorf("%v: %w: %w; set one", b, ErrNoLock, ErrNoRetention)
	case l.period == 0:
		return nil, fmt.Errorf("%v: %w; enable object lock with a default retention period on the bucket", b, ErrNoLock)
	}
	return l, nil
}

// bucketOf returns nil if a store is not a bucket.
func bucketOf(s Store) *bucket {
	b, _ := unwrap(s).(*bucket)
	return b
}

// IsLocked reports whether the server reveals a lock of an object that has not ended.
func IsLocked(ctx context.Context, s Store, key string) bool {
	b := bucketOf(s)
	if b == nil {
		return false
	}
	var end *time.Time
	err := b.retry(ctx, func(client minio.Core) (_ bool, err error) {
		_, end, err = client.GetObjectRetention(ctx, b.name, b.prefix+key, "")
		if _, invalid := errors.AsType[*xml.SyntaxError](err); invalid || isMalformed(err) { // a server without the feature sends the object
			return false, nil
		}
		return false, err
	})
	return err == nil && end != nil && end.After(time.Now())
}

func (l *Locker) readDefault(ctx context.Context, client minio.Core) error {
	state, mode, validity, unit, err := client.GetObjectLockConfig(ctx, l.bucket.name)
	if r := responseOf(err); r.StatusCode == http.StatusNotFound && r.Code != minio.NoSuchBucket {
		return nil
	} else if err != nil && r.StatusCode == 0 && isMalformed(err) { // a server without the feature lists the bucket
		return nil
	}
	if l.enabled = state == "Enabled"; err != nil || mode == nil || validity == nil {
		return err
	}
	if l.mode, l.period = *mode, time.Duration(*validity)*24*time.Hour; *unit == minio.Years {
		l.period *= 365
	}
	return nil
}

func isMalformed(err error) bool {
	_, unexpected := errors.AsType[xml.UnmarshalError](err)
	return unexpected || err == io.EOF
}

// Period returns how long the bucket locks a new object.
func (l *Locker) Period() time.Duration { return l.period }

// Extend locks the current version of an object at least until a time. It never shortens a lock.
func (l *Locker) Extend(ctx context.Context, key string, until time.Time) error {
	b := l.bucket
	return b.request(ctx, "lock", key, func(client minio.Core) (bool, error) {
		set := func(mode minio.RetentionMode) error {
			return client.PutObjectRetention(ctx, b.name, b.prefix+key, minio.PutObjectRetentionOptions{Mode: &mode, RetainUntilDate: &until})
		}
		err := set(l.mode)
		switch status := responseOf(err).StatusCode; {
		case status == http.StatusMethodNotAllowed: // the current version is a delete marker
			return false, minio.ErrorResponse{Code: minio.NoSuchKey, StatusCode: http.StatusNotFound}
		case err == nil || status == http.StatusNotFound || isTemporary(err):
			return false, err
		}
		// A server refuses to shorten a lock or to change its mode, with one of several codes.
		mode, end, readErr := client.GetObjectRetention(ctx, b.name, b.prefix+key, "")
		switch {
		case readErr != nil && isTemporary(readErr):
			return false, readErr
		case readErr != nil || mode == nil || end == nil:
			return false, err
		case !end.Before(until):
			return false, nil
		case *mode != l.mode:
			return false, set(*mode)
		}
		return false, err
	})
}

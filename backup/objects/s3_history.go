package objects

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
)

// history is a read-only view of a versioned bucket at a time in the past. It shows objects that
// were deleted or overwritten since. The first request lists all versions.
//
// Ceph dates a version that is no longer current by the last renewal of its lock. There, the view
// also has each such version that may have existed at its time (see AsOf).
type history struct {
	bucket *bucket
	at     time.Time

	mu       sync.Mutex
	versions map[string]version // nil until they are listed
	keys     []string           // sorted
}

// version is the version of an object that was current at the time of the view.
type version struct {
	Info
	id      string
	deleted bool // it is a delete marker
}

// AsOf returns the time of a view of the past, or zero for any other store. If a view lists an
// object with a later date, the server does not know when that object was created.
func AsOf(s Store) time.Time {
	if h, ok := unwrap(s).(*history); ok {
		return h.at
	}
	return time.Time{}
}

func openHistory(l Location) (Store, error) {
	b, err := openS3(l)
	if err != nil {
		return nil, err
	}
	return &history{bucket: b, at: l.AsOf}, nil
}

func (h *history) String() string {
	return fmt.Sprintf("%v as of %s UTC", h.bucket, h.at.UTC().Format(time.DateTime))
}

func (h *history) load(ctx context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.versions != nil {
		return nil
	}
	var found map[string]version
	err := h.bucket.retry(ctx, func(client minio.Core) (_ bool, err error) {
		found, err = h.listVersions(ctx, client)
		return false, err
	})
	if err != nil {
		return fmt.Errorf("cannot list the object versions of %v, which needs s3:ListBucketVersions: %w", h.bucket, err)
	}
	maps.DeleteFunc(found, func(_ string, v version) bool { return v.deleted })
	h.versions, h.keys = found, slices.Sorted(maps.Keys(found))
	return nil
}

func (h *history) listVersions(ctx context.Context, client minio.Core) (map[string]version, error) {
	b, found, next := h.bucket, map[string]version{}, map[string]version{}
	for o := range client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix, Recursive: true, WithVersions: true}) {
		if o.Err != nil {
			return nil, o.Err
		}
		key, below := strings.CutPrefix(o.Key, b.prefix)
		if !below || CheckKey(key) != nil {
			continue
		}
		// Times may have a resolution of a second. The server lists the newer of two versions first.
		v := version{Info{key, o.Size, o.LastModified}, o.VersionID, o.IsDeleteMarker}
		if !v.Modified.After(h.at) {
			if other, known := found[key]; !known || v.Modified.After(other.Modified) {
				found[key] = v
			}
		} else if other, known := next[key]; !o.IsLatest && (!known || !v.Modified.After(other.Modified)) {
			next[key] = v
		}
	}
	if err := ctx.Err(); err != nil { // the library ends a canceled listing as if it were complete
		return nil, err
	}
	maps.DeleteFunc(next, func(key string, v version) bool {
		then, known := found[key]
		return v.deleted || known && !then.deleted
	})
	redated, err := h.redates(ctx, client, next)
	if redated {
		maps.Copy(found, next)
	}
	return found, err
}

// redates reports whether the server is Ceph's, which marks every object that it sends.
func (h *history) redates(ctx context.Context, client minio.Core, versions map[string]version) (bool, error) {
	for _, v := range versions {
		body, _, header, err := client.GetObject(ctx, h.bucket.name, h.bucket.prefix+v.Key, minio.GetObjectOptions{VersionID: v.id})
		if err == nil {
			_ = body.Close()
			return header.Get("X-Rgw-Object-Type") != "", nil
		} else if isTemporary(err) {
			return false, err
		} else if responseOf(err).StatusCode != http.StatusNotFound { // a version that the view needs reports the error
			break
		}
	}
	return false, nil
}

func (h *history) versionOf(ctx context.Context, key string) (string, error) {
	if err := h.load(ctx); err != nil {
		return "", err
	}
	v, found := h.versions[key]
	if !found {
		return "", failed("read", h.bucket, key, ErrNotFound)
	}
	return v.id, nil
}

func (h *history) Get(ctx context.Context, key string) ([]byte, error) {
	id, err := h.versionOf(ctx, key)
	if err != nil {
		return nil, err
	}
	return h.bucket.get(ctx, key, id)
}

func (h *history) ReadAt(ctx context.Context, key string, p []byte, offset int64) error {
	id, err := h.versionOf(ctx, key)
	if err != nil {
		return err
	}
	return h.bucket.readAt(ctx, key, id, p, offset)
}

func (h *history) List(ctx context.Context, prefix string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		if err := h.load(ctx); err != nil {
			yield(Info{}, err)
			return
		}
		first, _ := slices.BinarySearch(h.keys, prefix)
		for _, key := range h.keys[first:] {
			if !strings.HasPrefix(key, prefix) || !yield(h.versions[key].Info, nil) {
				return
			}
		}
	}
}

var errPast = fmt.Errorf("%w: an earlier state of a repository is read-only", ErrDenied)

func (h *history) Put(_ context.Context, key string, _ []byte) error {
	return failed("write", h.bucket, key, errPast)
}

func (h *history) Delete(_ context.Context, key string) error {
	return failed("delete", h.bucket, key, errPast)
}

package objects

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

// minProgress is how much of a download an attempt must deliver to extend the retry period.
const minProgress = 64 << 10

func (b *bucket) Get(ctx context.Context, key string) ([]byte, error) {
	return b.get(ctx, key, "")
}

// get returns a version of an object. The empty version stands for the current one.
func (b *bucket) get(ctx context.Context, key, version string) ([]byte, error) {
	d := b.newDownload(key)
	d.version = version
	if err := d.run(ctx); err != nil {
		return nil, err
	}
	return d.data, nil
}

func (b *bucket) ReadAt(ctx context.Context, key string, p []byte, offset int64) error {
	return b.readAt(ctx, key, "", p, offset)
}

func (b *bucket) readAt(ctx context.Context, key, version string, p []byte, offset int64) error {
	if offset < 0 || offset > int64(MaxSize-len(p)) {
		return failed("read", b, key, outOfRange(offset, len(p)))
	}
	if len(p) == 0 {
		// HTTP has no empty range.
		data, err := b.get(ctx, key, version)
		if err == nil && offset > int64(len(data)) {
			return failed("read", b, key, outOfRange(offset, 0))
		}
		return err
	}
	return (&download{bucket: b, key: key, version: version, offset: offset, data: p}).run(ctx)
}

// download reads an object or a range of it, and continues where a failed attempt ended.
type download struct {
	bucket  *bucket
	key     string
	version string
	whole   bool // the response determines the length of data
	offset  int64
	data    []byte

	done int    // bytes of data that have arrived
	etag string // of the object that they came from
}

func (b *bucket) newDownload(key string) *download {
	return &download{bucket: b, key: key, whole: true}
}

func (d *download) run(ctx context.Context) error {
	return d.bucket.request(ctx, "read", d.key, func(client minio.Core) (bool, error) {
		return d.resume(ctx, client)
	})
}

func (d *download) resume(ctx context.Context, client minio.Core) (progressed bool, err error) {
	options := minio.GetObjectOptions{VersionID: d.version}
	ranged := !d.whole || d.done > 0
	first, end := d.offset+int64(d.done), d.offset+int64(len(d.data))
	if ranged {
		options.Set("Range", fmt.Sprintf("bytes=%d-%d", first, end-1))
	}
	body, info, header, err := client.GetObject(ctx, d.bucket.name, d.bucket.prefix+d.key, options)
	if responseOf(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return false, outOfRange(d.offset, len(d.data))
	}
	if err != nil {
		return false, err
	}
	defer body.Close()
	if d.done > 0 && info.ETag != d.etag {
		d.done = 0
		return false, errors.New("the object was replaced during the download")
	}
	d.etag = info.ETag
	switch contentRange := header.Get("Content-Range"); {
	case ranged:
		err = d.seek(body, contentRange, info.Size)
	case contentRange != "":
		err = errors.New("the server sent only a part of the object")
	case info.Size > MaxSize:
		err = tooLarge(info.Size)
	case info.Size < 0:
		return false, d.readUnsized(body)
	default:
		d.data = make([]byte, info.Size)
	}
	if err != nil {
		return false, err
	}
	n, err := io.ReadFull(body, d.data[d.done:])
	d.done += n
	return n >= minProgress, err
}

// seek checks that the response to a ranged request has the missing bytes, and skips to them.
func (d *download) seek(body io.Reader, contentRange string, contentLength int64) error {
	first, end := d.offset+int64(d.done), d.offset+int64(len(d.data))
	if contentRange == "" { // the server ignored the range
		if contentLength >= 0 && contentLength < end {
			return outOfRange(d.offset, len(d.data))
		}
		_, err := io.CopyN(io.Discard, body, first)
		return err
	}
	var from, last, size int64
	fields, _ := fmt.Sscanf(contentRange, "bytes %d-%d/%d", &from, &last, &size) // the size may be "*"
	if fields == 3 && size < end {
		return outOfRange(d.offset, len(d.data))
	}
	if fields < 2 || from != first || last != end-1 {
		return fmt.Errorf("the server sent the range %q instead of bytes %d-%d", contentRange, first, end-1)
	}
	return nil
}

// readUnsized reads a response that has no Content-Length, as some proxies send.
func (d *download) readUnsized(body io.Reader) (err error) {
	if d.data, err = io.ReadAll(io.LimitReader(body, MaxSize+1)); len(d.data) > MaxSize {
		return fmt.Errorf("%w: it exceeds the limit of %d bytes", ErrSize, MaxSize)
	}
	return err
}

func (b *bucket) List(ctx context.Context, prefix string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true, FetchOwner: new(false)}
		err := b.retry(ctx, func(client minio.Core) (progressed bool, err error) {
			for object := range client.ListObjectsIter(ctx, b.name, options) {
				if object.Err != nil {
					return progressed, object.Err
				}
				b.reached.Store(true)
				key := strings.TrimPrefix(object.Key, b.prefix)
				if !strings.HasPrefix(object.Key, options.Prefix) || CheckKey(key) != nil {
					continue // such as the directory markers of S3 browsers
				}
				if object.Key <= options.StartAfter {
					return false, errUnordered
				}
				options.StartAfter, progressed = object.Key, true
				if !yield(Info{key, object.Size, object.LastModified}, nil) {
					return false, nil
				}
			}
			// The library ends a canceled listing as if it were complete.
			return false, ctx.Err()
		})
		if err != nil {
			yield(Info{}, failed("list", b, prefix, err))
		}
	}
}

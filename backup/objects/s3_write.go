package objects

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"sync"

	"github.com/minio/minio-go/v7"
)

func (b *bucket) Put(ctx context.Context, key string, data []byte) error {
	if len(data) > MaxSize {
		return failed("write", b, key, tooLarge(int64(len(data))))
	}
	// Object lock requires a checksum, and Content-MD5 is the one that every server verifies.
	sum := md5.Sum(data)
	u := upload{b, key, data, base64.StdEncoding.EncodeToString(sum[:])}
	return b.request(ctx, "write", key, func(client minio.Core) (bool, error) {
		err := u.create(ctx, client)
		status := responseOf(err).StatusCode
		if status != http.StatusPreconditionFailed && status != http.StatusForbidden {
			return false, err
		}
		// An earlier attempt may have succeeded although its reply was lost. Some append-only
		// policies then deny the request instead of failing its precondition.
		existing := b.newDownload(key)
		_, readErr := existing.resume(ctx, client)
		switch {
		case readErr == nil && bytes.Equal(existing.data, data):
			return false, nil
		case readErr == nil || errors.Is(readErr, ErrSize):
			return false, ErrExists
		case status == http.StatusForbidden && !isTemporary(readErr):
			return false, err
		case responseOf(readErr).Code == minio.NoSuchKey:
			return false, errors.New("the object was deleted during the upload")
		}
		return false, readErr
	})
}

type upload struct {
	bucket *bucket
	key    string
	data   []byte
	md5    string
}

// create sends the object, conditionally unless the server rejects the condition.
func (u upload) create(ctx context.Context, client minio.Core) error {
	if !u.bucket.unconditional.Load() {
		if err := u.send(ctx, client, true); !rejectsCondition(err) {
			return err
		}
	}
	err := u.send(ctx, client, false)
	if err == nil {
		u.bucket.unconditional.Store(true)
	}
	return err
}

func (u upload) send(ctx context.Context, client minio.Core, conditional bool) error {
	// The signature covers Content-MD5, so a second hash of the data is not needed.
	options := minio.PutObjectOptions{DisableContentSha256: true}
	if conditional {
		options.SetMatchETagExcept("*")
	}
	body := &revocableReader{rest: u.data}
	defer body.revoke()
	b := u.bucket
	_, err := client.PutObject(ctx, b.name, b.prefix+u.key, body, int64(len(u.data)), u.md5, "", options)
	return err
}

// revocableReader reads a caller's buffer until it is revoked. Package net/http may still read a
// request's body after the request has returned.
type revocableReader struct {
	mu   sync.Mutex
	rest []byte
}

func (r *revocableReader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *revocableReader) revoke() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rest = nil
}

// Delete names no version. In a bucket with versioning or object lock it therefore adds a delete
// marker, and the bucket's lifecycle rules decide when the space is freed.
func (b *bucket) Delete(ctx context.Context, key string) error {
	return b.request(ctx, "delete", key, func(client minio.Core) (bool, error) {
		err := client.RemoveObject(ctx, b.name, b.prefix+key, minio.RemoveObjectOptions{})
		if responseOf(err).Code == minio.NoSuchKey {
			return false, nil
		}
		return false, err
	})
}

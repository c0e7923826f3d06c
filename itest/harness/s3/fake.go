package s3

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"pstorage/backup/objects"
	"pstorage/backup/objects/objectstest"
)

// pageSize is the largest number of keys that S3 lists in one response.
const pageSize = 1000

// Fake is a minimal S3 server that has only Bucket, for tests in virtual time or without SeaweedFS.
// It requires Content-MD5, as a bucket with object lock does, but does not check signatures.
// Keys, including the location's prefix, must be valid for objects.Store.
type Fake struct{ Objects *objectstest.Memory }

// NewFake returns a server with an empty bucket.
func NewFake() *Fake { return &Fake{objectstest.NewMemory()} }

// ServeHTTP implements http.Handler.
func (f *Fake) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	bucket, key := splitPath(r)
	switch {
	case bucket != Bucket:
		writeError(w, http.StatusNotFound, "NoSuchBucket", "There is no such bucket")
	case r.Method == http.MethodGet && r.URL.Query().Get("list-type") == "2":
		f.list(w, r)
	case objects.CheckKey(key) != nil:
		writeError(w, http.StatusBadRequest, "InvalidRequest", "The request is not supported")
	case r.Method == http.MethodPut:
		f.put(w, r, key)
	case r.Method == http.MethodDelete:
		_ = f.Objects.Delete(r.Context(), key)
		w.WriteHeader(http.StatusNoContent)
	default:
		f.get(w, r, key)
	}
}

func (f *Fake) put(w http.ResponseWriter, r *http.Request, key string) {
	data, err := io.ReadAll(r.Body)
	sum := md5.Sum(data)
	if err != nil || r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]) {
		writeError(w, http.StatusBadRequest, "BadDigest", "Content-MD5 does not match the body")
		return
	}
	if r.Header.Get("If-None-Match") != "*" {
		f.Objects.Replace(key, data)
		return
	}
	if _, err := f.Objects.Get(r.Context(), key); err == nil || f.Objects.Put(r.Context(), key, data) != nil {
		writeError(w, http.StatusPreconditionFailed, "PreconditionFailed", "The key exists")
	}
}

func (f *Fake) get(w http.ResponseWriter, r *http.Request, key string) {
	data, err := f.Objects.Get(r.Context(), key)
	if errors.Is(err, objects.ErrNotFound) {
		writeError(w, http.StatusNotFound, "NoSuchKey", "There is no such key")
		return
	}
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(data)))
	http.ServeContent(w, r, "", time.Now(), bytes.NewReader(data))
}

func (f *Fake) list(w http.ResponseWriter, r *http.Request) {
	type entry struct {
		Key          string
		Size         int64
		LastModified time.Time
	}
	var page struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
		Contents              []entry
	}
	query := r.URL.Query()
	after := max(query.Get("start-after"), query.Get("continuation-token"))
	for info, err := range f.Objects.List(r.Context(), query.Get("prefix")) {
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		if len(page.Contents) == pageSize {
			page.IsTruncated, page.NextContinuationToken = true, page.Contents[pageSize-1].Key
			break
		}
		if info.Key > after {
			page.Contents = append(page.Contents, entry{info.Key, info.Size, info.Modified})
		}
	}
	_ = xml.NewEncoder(w).Encode(page)
}

// splitPath returns the bucket and the key of a path-style request.
func splitPath(r *http.Request) (bucket, key string) {
	bucket, key, _ = strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	return bucket, key
}

func writeError(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	_ = xml.NewEncoder(w).Encode(struct {
		XMLName       xml.Name `xml:"Error"`
		Code, Message string
	}{Code: code, Message: message})
}

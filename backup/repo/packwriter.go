package repo

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// packBuffers is how many packs are being filled or uploaded at a time.
	packBuffers = 5
	// heartbeatInterval is the longest time between two packs. They show a prune that the backup
	// is still running, so even an empty one is uploaded.
	heartbeatInterval = time.Hour
)

// packWriter collects the blobs of one backup in packs, and uploads them in the background. Only
// one goroutine may use it.
type packWriter struct {
	repo     *Repository
	ctx      context.Context // ends when an upload fails
	uploads  *errgroup.Group
	free     chan []byte
	current  packBuilder
	started  time.Time // of the current pack
	uploaded int64
}

func (r *Repository) newPackWriter(ctx context.Context, upload ID) *packWriter {
	w := &packWriter{repo: r, free: make(chan []byte, packBuffers), current: packBuilder{id: packID{upload: upload}}, started: time.Now()}
	w.uploads, w.ctx = errgroup.WithContext(ctx)
	for range packBuffers - 1 {
		w.free <- nil
	}
	return w
}

// add stores a sealed blob, which is durable once close has succeeded.
func (w *packWriter) add(id digest, sealed []byte) (ref, error) {
	if w.current.data == nil {
		w.current.data = make([]byte, 0, w.repo.packSize+maxBlobSize+maxTrailerSize)
	}
	r := w.current.add(id, uint8(w.current.blobs()), sealed)
	if len(w.current.data) >= w.repo.packSize || w.current.blobs() == maxPackBlobs {
		w.upload()
	}
	return r, context.Cause(w.ctx)
}

func (w *packWriter) heartbeat() {
	if time.Since(w.started) >= heartbeatInterval {
		w.upload()
	}
}

// upload starts to upload the current pack, and waits for a buffer for the next.
func (w *packWriter) upload() {
	id, object := w.current.id, w.current.finish(w.repo.keys)
	w.uploaded += int64(len(object))
	w.uploads.Go(func() error {
		defer func() { w.free <- object[:0] }()
		return w.repo.store.Put(w.ctx, id.key(), object)
	})
	w.current, w.started = packBuilder{id: packID{id.upload, id.number + 1}, data: <-w.free}, time.Now()
}

// flush starts to upload the current pack, unless it is empty.
func (w *packWriter) flush() {
	if w.current.blobs() > 0 {
		w.upload()
	}
}

// close uploads the last pack and waits for all uploads. It does so even if the backup has failed,
// since the next attempt can reuse the blobs.
func (w *packWriter) close() error {
	w.flush()
	return w.uploads.Wait()
}

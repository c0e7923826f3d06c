//go:build e2e

package layouts

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/harness/eventually"
)

const (
	blockBytes = 4096
	// blocks is how many a writer has to itself. It writes them in turn.
	blocks = 4096
	// steady is how many requests must complete before I/O counts as working.
	steady = 10
)

// disk is a connection to a volume.
type disk interface {
	Write(data []byte, offset int64) error
	Read(data []byte, offset int64) error
	Close() error
}

// errRetry marks a failure that the client's driver hides from its applications.
var errRetry = errors.New("the driver tries again")

// An emulated machine needs longer pauses between requests and between checks.
var requestPause, checkPause time.Duration = 20 * time.Millisecond, eventually.Adaptive

// writer is a client that writes blocks and reads them back, one at a time.
type writer struct {
	name   string
	region int // of the volume
	dial   func() (disk, error)
	ended  chan struct{}

	mu      sync.Mutex
	disk    disk
	done    int
	longest time.Duration
	failure error // the first that an application would have seen
	wrong   error // about data, which ends the writer
	retried error // the last failure of the present request
}

func (w *writer) run(ctx context.Context) {
	defer close(w.ended)
	for n := 0; retry.Sleep(ctx, requestPause) == nil; n++ {
		began := time.Now()
		err := w.request(ctx, n, true)
		if errors.Is(err, context.Canceled) {
			return
		}
		w.mu.Lock()
		w.done, w.longest, w.wrong, w.retried = n+1, max(w.longest, time.Since(began)), err, nil
		w.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// request checks the n-th block that the writer writes, after writing it if write is set.
func (w *writer) request(ctx context.Context, n int, write bool) error {
	offset, got := int64(w.region*blocks+n%blocks)*blockBytes, make([]byte, blockBytes)
	data := bytes.Repeat(binary.BigEndian.AppendUint64(nil, uint64(w.region+1)<<32|uint64(n)), blockBytes/8)
	for {
		d, err := w.connect()
		if err == nil && write {
			err = d.Write(data, offset)
		}
		if err == nil {
			err = d.Read(got, offset)
		}
		if err == nil && !bytes.Equal(got, data) {
			return fmt.Errorf("%s reads % x instead of % x at offset %d", w.name, got[:8], data[:8], offset)
		} else if err == nil {
			return nil
		}
		w.disconnect()
		w.mu.Lock()
		if w.retried = err; !errors.Is(err, errRetry) {
			w.failure = cmp.Or(w.failure, fmt.Errorf("%s: %w", w.name, err))
		}
		w.mu.Unlock()
		if err := retry.Sleep(ctx, 5*requestPause); err != nil {
			return err
		}
	}
}

func (w *writer) connect() (d disk, err error) {
	w.mu.Lock()
	d = w.disk
	w.mu.Unlock()
	if d != nil {
		return d, nil
	}
	if d, err = w.dial(); err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.disk = d
	return d, nil
}

func (w *writer) disconnect() {
	w.mu.Lock()
	d := w.disk
	w.disk = nil
	w.mu.Unlock()
	if d != nil {
		_ = d.Close() // its peer may be gone
	}
}

// await waits until the writer has completed this many further requests.
func (w *writer) await(ctx context.Context, requests int) error {
	w.mu.Lock()
	begun := w.done
	w.mu.Unlock()
	return eventually.Within(ctx, patience, requestPause, func(context.Context) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.wrong != nil || w.done >= begun+requests {
			return eventually.Abort(w.wrong)
		}
		return errors.Join(fmt.Errorf("the I/O of %s hangs", w.name), w.failure, w.retried)
	})
}

// takePause returns the time of the slowest request since the last call, and the first failure.
func (w *writer) takePause() (longest time.Duration, failure error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	longest, failure, w.longest, w.failure = w.longest, w.failure, 0, nil
	return longest, failure
}

// verify reads all blocks that the writer has written, once it has ended. It skips the one that an
// unfinished request may have replaced.
func (w *writer) verify(ctx context.Context) error {
	<-w.ended
	defer w.disconnect()
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	for n := max(0, w.done+1-blocks); n < w.done && w.wrong == nil; n++ {
		w.wrong = w.request(ctx, n, false)
	}
	return errors.Join(w.wrong, w.failure)
}

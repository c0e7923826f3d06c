package blockstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
)

// Without a leader, chunk servers admit no new session.
func TestAFrontEndsSnapshotWaitsLikeAVolume(t *testing.T) {
	for _, returns := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			k := newCluster(1, testSize, 1, 1)
			v, s := frozenScene(t, k)
			defer func() { k.endAll(v, s) }()
			s.WaitLikeVolume()
			server := k.servers[0]
			server.set(func() { server.admitted = false })
			k.meta.set(func() { k.meta.down = true })

			const requests = snapshotReaders + 1
			results := make(chan error, requests)
			for range snapshotReaders {
				go func() { results <- shows(s, 0, 1) }()
			}
			go func() {
				_, err := s.Extents(t.Context(), 0, block.Size, 1)
				results <- err
			}()
			time.Sleep(3 * snapshotWait)
			if err := shows(s, 5*testChunk, 0); err != nil || len(results) > 0 {
				t.Errorf("%d requests have ended, and a read that needs no server returns %v", len(results), err)
			}

			if returns {
				k.meta.set(func() { k.meta.down = false })
				server.set(func() { server.admitted = true })
			} else if err := s.Close(); err != nil {
				t.Error(err)
			}
			for range requests {
				if err := <-results; (err == nil) != returns || err != nil && !errors.Is(err, block.ErrClosed) && !errors.Is(err, block.ErrUnavailable) {
					t.Errorf("the leader returns: %v; got %v", returns, err)
				}
			}
		})
	}
}

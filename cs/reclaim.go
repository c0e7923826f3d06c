package cs

import (
	"context"
	"time"

	"pstorage/internal/retry"
)

const (
	// reclaimInterval is how often the server looks for space to reclaim after discards.
	reclaimInterval = 10 * time.Second
	// reclaimPause is the pause between two ranges of a replica while clients are busy. Reclaiming a
	// range holds up requests for some ten microseconds, or for milliseconds if the file system passes
	// discards on to the disk at once.
	reclaimPause = time.Millisecond
)

// reclaim returns the space of discarded blocks to the file system, one replica at a time.
func (s *Server) reclaim(ctx context.Context) {
	retry.Every(ctx.Done(), reclaimInterval, nil, func() { s.reclaimAll(ctx) })
}

func (s *Server) reclaimAll(ctx context.Context) {
	for _, id := range s.engine.Reclaimable() {
		err := s.engine.Reclaim(id, func(int) error { return s.letClients(ctx) })
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			s.log.Warn("cannot reclaim discarded space yet", "chunk", id, "error", err)
		}
	}
}

func (s *Server) letClients(ctx context.Context) error {
	if !s.throttle.busy() {
		return ctx.Err()
	}
	return retry.Sleep(ctx, reclaimPause)
}

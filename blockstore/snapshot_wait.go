package blockstore

import (
	"context"
	"errors"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
)

// WaitLikeVolume makes requests wait without a limit for a leader and for replicas that cannot be
// reached. Front ends call it, because a guest takes an error for a broken disk. Otherwise a
// request fails with block.ErrUnavailable after 30 seconds.
func (s *Snapshot) WaitLikeVolume() { s.patient.Store(true) }

// persist calls attempt, and repeats it for as long as the snapshot's requests wait. r is the read
// that the calling reader serves, or nil.
func (s *Snapshot) persist(ctx context.Context, r *block.Request, attempt func(context.Context) error) error {
	err := s.attemptOnce(ctx, attempt)
	if !s.waitsAfter(err) {
		return err
	}
	if r != nil {
		defer s.stepAside()()
	}
	for s.waitsAfter(err) && retry.Sleep(ctx, snapshotRetry) == nil {
		if r != nil && block.Hurried(r) && block.Unwanted(r) {
			return s.named(block.ErrAbandoned)
		}
		err = s.attemptOnce(ctx, attempt)
	}
	return err
}

func (s *Snapshot) attemptOnce(ctx context.Context, attempt func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, snapshotWait)
	defer cancel()
	if ctx != s.ctx {
		defer context.AfterFunc(s.ctx, cancel)()
	}
	return attempt(limited)
}

func (s *Snapshot) waitsAfter(err error) bool {
	return errors.Is(err, block.ErrUnavailable) && s.patient.Load() && s.ctx.Err() == nil
}

// stepAside lets another reader take the caller's place, so that a chunk which is offline does not
// hold up the reads of others for good.
func (s *Snapshot) stepAside() (resume func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting++; len(s.queue) > 0 {
		s.addReader()
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.waiting--
	}
}

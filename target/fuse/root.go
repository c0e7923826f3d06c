package fuse

import (
	"context"
	"sync/atomic"
	"time"

	"pstorage/blockstore/files"
)

const (
	// patience is how long a question about the mount as a whole waits for the namespace.
	patience = 2 * time.Second
	// firstAnswerTimeout is how long Mount waits for it.
	firstAnswerTimeout = time.Minute
)

// lastKnown is the last answer to a question about the mount as a whole. umount(8) asks for the
// attributes of the root and for the space before it unmounts, and a host has to be able to shut
// down while the cluster is away.
type lastKnown[T any] struct{ answer atomic.Pointer[T] }

// get asks, and returns the last answer if there is no new one in time.
func (l *lastKnown[T]) get(ctx context.Context, ask func(context.Context) (T, error)) (T, error) {
	last := l.answer.Load()
	if last != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, patience)
		defer cancel()
	}
	now, err := ask(ctx)
	switch {
	case err == nil:
		l.answer.Store(&now)
	case last != nil && ctx.Err() != nil:
		return *last, nil
	}
	return now, err
}

func (s *system) rootInfo(ctx context.Context) (files.Info, error) {
	return s.root.get(ctx, func(ctx context.Context) (files.Info, error) { return s.names.Stat(ctx, files.Root) })
}

// learn gets the first answers, before the kernel asks.
func (s *system) learn() error {
	ctx, cancel := context.WithTimeout(context.Background(), firstAnswerTimeout)
	defer cancel()
	if _, err := s.rootInfo(ctx); err != nil {
		return err
	}
	_, err := s.space.get(ctx, s.names.Space)
	return err
}

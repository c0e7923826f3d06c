package repo

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// inParallel calls f for each index below n, with at most limit calls at a time.
func inParallel(ctx context.Context, limit, n int, f func(ctx context.Context, i int) error) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(limit)
	for i := 0; i < n && running.Err() == nil; i++ {
		group.Go(func() error { return f(running, i) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// starter starts one task of a pipeline. It blocks while the pipeline is full.
type starter[T any] func(task func() (T, error)) error

// pipeline runs the tasks that produce starts, about depth at a time, and passes their results to
// consume in order. It returns the first error once all tasks have ended.
func pipeline[T any](ctx context.Context, depth int, produce func(context.Context, starter[T]) error, consume func(T) error) error {
	type outcome struct {
		value T
		err   error
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	queue := make(chan chan outcome, depth)
	start := func(task func() (T, error)) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		done := make(chan outcome, 1)
		queue <- done
		go func() {
			value, err := task()
			done <- outcome{value, err}
		}()
		return nil
	}
	go func() {
		defer close(queue)
		if err := produce(ctx, start); err != nil {
			cancel(err)
		}
	}()
	for done := range queue {
		o := <-done
		if o.err == nil && ctx.Err() == nil {
			o.err = consume(o.value)
		}
		if o.err != nil {
			cancel(o.err)
		}
	}
	return context.Cause(ctx)
}

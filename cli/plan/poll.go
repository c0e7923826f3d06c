package plan

import (
	"context"
	"time"

	"pstorage/internal/retry"
)

// pollInterval is how often a step checks the state that it waits for.
const pollInterval = 150 * time.Millisecond

// Await calls check until it reports true or fails.
func Await(ctx context.Context, check func() (bool, error)) error {
	for {
		if done, err := check(); done || err != nil {
			return err
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// AwaitWithin is Await with a timeout, after which it reports false.
func AwaitWithin(ctx context.Context, timeout time.Duration, check func() (bool, error)) (done bool, err error) {
	deadline := time.Now().Add(timeout)
	err = Await(ctx, func() (_ bool, err error) {
		done, err = check()
		return done || time.Now().After(deadline), err
	})
	return done, err
}

package clients

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

const (
	// guestWriter is the script that writes in a guest.
	guestWriter = trial.GuestDir + "/writer.sh"
	// pathTimeout is how long it may take until a path has failed, or is used again: the iSCSI
	// initiator tries every 30 s, multipathd checks every 20 s.
	pathTimeout = 3 * time.Minute
	// cutWrites is how many writes are acknowledged between two steps.
	cutWrites = 20
)

// writer is a guest that writes to its disk.
type writer struct{ guest *cluster.Shell }

// number runs a command in the guest that prints a number, and returns that.
func (w *writer) number(ctx context.Context, command string) (int, error) {
	text, err := w.guest.Do(ctx, command)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(text)
}

// more waits until cutWrites more writes were acknowledged.
func (w *writer) more(ctx context.Context) error {
	n, err := w.number(ctx, "written")
	if err != nil {
		return err
	}
	for end := n + cutWrites; n < end && err == nil && ctx.Err() == nil; time.Sleep(time.Second) {
		n, err = w.number(ctx, "written")
	}
	return errors.Join(err, ctx.Err())
}

// wait waits until a command in the guest prints the wanted number, and returns how long that took.
func (w *writer) wait(ctx context.Context, command string, want int) (time.Duration, error) {
	began := time.Now()
	err := eventually.Within(ctx, pathTimeout, time.Second, func(ctx context.Context) error {
		switch n, err := w.number(ctx, command); {
		case err != nil:
			return eventually.Abort(fmt.Errorf("waiting for %s to be %d: %w", command, want, err))
		case n != want:
			return fmt.Errorf("%s is %d, want %d", command, n, want)
		}
		return nil
	})
	return time.Since(began), err
}

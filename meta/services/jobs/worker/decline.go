package worker

import (
	"context"
	"errors"
)

type mayDeclineKey struct{}

// MayDecline reports whether the leader has other hosts for the job that ctx belongs to.
func MayDecline(ctx context.Context) bool {
	may, _ := ctx.Value(mayDeclineKey{}).(bool)
	return may
}

type declined struct{ error }

func (d declined) Unwrap() error { return d.error }

// Decline marks the error of a handler whose host cannot reach the job's repository or peer.
// Another host then gets the job at once, and no failure is counted. Unless MayDecline, it returns
// err as it is.
func Decline(ctx context.Context, err error) error {
	if err == nil || !MayDecline(ctx) {
		return err
	}
	return declined{err}
}

// IsDeclined reports whether Decline has marked an error.
func IsDeclined(err error) bool { return errors.As(err, new(declined)) }

// Package gate decides whether something that may be the last copy can be destroyed: a disk that is
// to be formatted or erased, or a key or passphrase that is to be replaced.
//
// The gate fails closed. A check must state that it found no objection. One that fails, exceeds its
// timeout or returns nothing refuses. Code that destroys demands the Permit that only Open issues.
//
// These pass through it: disks, key slots, a host's disk key and its passphrase, a repository's
// secrets and its removal, and a CA rotation, which discards the CA before the present one.
//
// These secrets do not, because they encrypt nothing, and an admin host can replace them without
// the old value:
//
//   - The cluster password only admits new hosts. Joined hosts use their certificates.
//   - A console password or API token locks out no administrator, since "console link" needs none.
//   - A CHAP secret can be tested only by its initiator. Open sessions survive a change.
//   - S3 credentials that are removed with a repository can be reissued by the bucket's owner.
package gate

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Timeout limits a check. It allows for a key derivation or a slow disk.
const Timeout = 2 * time.Minute

// Errors of a refusal.
var (
	// ErrNeeded means that a check has found the subject in use, or possibly the last copy.
	ErrNeeded = errors.New("it is still needed")
	// ErrCannotTell means that a check has reached no verdict.
	ErrCannotTell = errors.New("a safety check has no result")
)

// Verdict is the result of a check. The zero value refuses.
type Verdict struct {
	clear, needed bool
	reason        error
}

// Clear is the verdict of a check that has established that it has no objection.
func Clear() Verdict { return Verdict{clear: true} }

// Needed objects. The reason is the whole message, and says what to do.
func Needed(reason error) Verdict { return Verdict{needed: true, reason: reason} }

// Unknown is the verdict of a check that could not find out. The reason says what to do.
func Unknown(reason error) Verdict { return Verdict{reason: reason} }

// Check answers one question about the subject.
type Check struct {
	// Question completes "cannot tell whether", as in "/dev/sdb is in use on another host".
	Question string
	// Run may be abandoned at the timeout, because a dead disk ignores the context.
	Run func(context.Context) Verdict
}

// Permit allows the destruction of one subject. The zero value allows nothing.
type Permit struct{ subject string }

// Covers fails unless the permit was issued for the subject.
func (p Permit) Covers(subject string) error {
	if p.subject == "" || p.subject != subject {
		return refusal{ErrCannotTell, fmt.Errorf("%s has not passed the safety checks", subject)}
	}
	return nil
}

// Open runs the checks in order, and issues a permit if all are clear. The subject identifies what
// will be destroyed. Open the gate after the user's confirmation too, since that can take hours.
func Open(ctx context.Context, subject string, first Check, more ...Check) (Permit, error) {
	for _, c := range append([]Check{first}, more...) {
		switch v := c.verdict(ctx); {
		case v.clear:
		case v.reason == nil:
			return Permit{}, refusal{ErrCannotTell, fmt.Errorf("cannot tell whether %s", c.Question)}
		case v.needed:
			return Permit{}, refusal{ErrNeeded, v.reason}
		default:
			return Permit{}, refusal{ErrCannotTell, fmt.Errorf("cannot tell whether %s: %w", c.Question, v.reason)}
		}
	}
	return Permit{subject}, nil
}

func (c Check) verdict(ctx context.Context) Verdict {
	ctx, cancel := context.WithTimeoutCause(ctx, Timeout, fmt.Errorf("no answer within %v", Timeout))
	defer cancel()
	done := make(chan Verdict, 1)
	go func() { done <- c.Run(ctx) }()
	select {
	case v := <-done:
		if ctx.Err() == nil { // a check that was cut short may have missed its objection
			return v
		}
	case <-ctx.Done():
	}
	return Unknown(context.Cause(ctx))
}

// refusal has the text of its reason, and matches both errors.
type refusal struct{ kind, reason error }

func (r refusal) Error() string   { return r.reason.Error() }
func (r refusal) Unwrap() []error { return []error{r.kind, r.reason} }

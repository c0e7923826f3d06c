package join

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

const (
	// checkInterval is how often the certificate is compared with the clock, which may be set at any
	// time. A check costs one stat.
	checkInterval = 2 * time.Second
	// clockRetry delays the next attempt when the leader issued a certificate that is not valid by the
	// local clock. Each such attempt costs an entry in the Raft log.
	clockRetry = 30 * time.Second
	// validRetry delays the next attempt while the certificate is still valid.
	validRetry = 10 * time.Minute
	// attemptTimeout bounds one attempt, which holds the lock for all processes of the machine.
	attemptTimeout = 30 * time.Second
	// warnInterval limits the warnings about failed attempts.
	warnInterval = 10 * time.Minute
)

// Keep renews the machine's certificate whenever it is due, until the context ends. Every daemon
// may do so (trust.File.Renew). servers are the metadata servers as they are now.
func Keep(ctx context.Context, file *trust.File, e *transport.Endpoint, servers func() ([]string, error), log *slog.Logger) {
	keep(ctx, file.Credentials, func(ctx context.Context) error { return RenewIfDue(ctx, file, e, servers) }, log)
}

func keep(ctx context.Context, current func() (*trust.Credentials, error), renew func(context.Context) error, log *slog.Logger) {
	var tried, warned time.Time
	var failure error
	for {
		if c, err := current(); err == nil && c.Due(time.Now()) && time.Since(tried) >= retryDelay(c, failure) {
			attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
			failure, tried = renew(attempt), time.Now()
			cancel()
			if failure != nil && ctx.Err() == nil && time.Since(warned) >= warnInterval {
				log.Warn("cannot renew the host certificate", "error", failure, "retry_in", retryDelay(c, failure))
				warned = tried
			}
		}
		if !retry.Wait(ctx.Done(), checkInterval) {
			return
		}
	}
}

// retryDelay returns the time between two attempts. Without a valid certificate the machine is
// locked out, as after a long shutdown, and needs a new one as soon as there is a leader.
func retryDelay(c *trust.Credentials, failure error) time.Duration {
	switch {
	case c.ValidAt(time.Now()):
		return validRetry
	case errors.Is(failure, trust.ErrClock), errors.Is(failure, trust.ErrRevoked):
		return clockRetry
	}
	return checkInterval
}

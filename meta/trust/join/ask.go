package join

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

const (
	// dialTimeout is how long a metadata server may take to be reached. A renewal at startup has
	// five seconds, which must suffice to get past two hosts that are powered off.
	dialTimeout = 2 * time.Second
	// maxAsked bounds how many are asked: each may name another.
	maxAsked = 64
)

// Ask lets attempt talk with the metadata servers, one after the other, until one can decide. Which
// one leads, they say themselves.
func Ask(ctx context.Context, servers []string, attempt func(context.Context, net.Conn) (*trust.Credentials, error)) (*trust.Credentials, error) {
	failures := []error{fmt.Errorf("none of the %d metadata servers could process the request", len(servers))}
	for asked := 0; asked < maxAsked && len(servers) > 0 && ctx.Err() == nil; asked++ {
		address := servers[0]
		servers = servers[1:]
		c, err := askOne(ctx, address, attempt)
		if err == nil {
			return c, nil
		}
		err = fmt.Errorf("metadata server %s: %w", address, err)
		if decided(err) {
			return nil, err
		}
		failures = append(failures, err)
		var r *Refused
		if errors.As(err, &r) && r.Address != "" {
			servers = append([]string{r.Address}, servers...)
		}
	}
	return nil, errors.Join(append(failures, ctx.Err())...)
}

func askOne(ctx context.Context, address string, attempt func(context.Context, net.Conn) (*trust.Credentials, error)) (*trust.Credentials, error) {
	dialer := net.Dialer{Timeout: dialTimeout}
	raw, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return attempt(ctx, raw)
}

// decided tells whether asking another server would change nothing. A second one is not shown a
// password that the first did not know: one of them may not be what it says.
func decided(err error) bool {
	if errors.Is(err, ErrNotNow) || errors.Is(err, ErrElsewhere) {
		return false
	}
	var r *Refused
	return errors.As(err, &r) || errors.Is(err, ErrPassword) || errors.Is(err, ErrServer) || errors.Is(err, transport.ErrRefused)
}

// RenewIfDue renews the machine's certificate if half of its time has passed, or all of it. A
// machine that has none has nothing to renew.
func RenewIfDue(ctx context.Context, file *trust.File, e *transport.Endpoint, servers func() ([]string, error)) error {
	if _, err := file.Credentials(); errors.Is(err, trust.ErrNoCredentials) {
		return nil // it may join while the daemon runs
	}
	return renewIf(ctx, file, e, servers, func(c *trust.Credentials) bool { return c.Due(time.Now()) })
}

// Follow renews the machine's certificate if it came with an older generation of the cluster's
// authorities.
func Follow(ctx context.Context, file *trust.File, e *transport.Endpoint, servers []string, generation uint64) error {
	return renewIf(ctx, file, e, func() ([]string, error) { return servers, nil },
		func(c *trust.Credentials) bool { return c.Identity.Generation < generation })
}

func renewIf(ctx context.Context, file *trust.File, e *transport.Endpoint, servers func() ([]string, error), due func(*trust.Credentials) bool) error {
	return file.Renew(due, func(r *trust.Request) (*trust.Credentials, error) {
		list, err := servers()
		if err != nil {
			return nil, err
		}
		return Ask(ctx, list, func(ctx context.Context, raw net.Conn) (*trust.Credentials, error) { return Renew(ctx, e, raw, r) })
	})
}

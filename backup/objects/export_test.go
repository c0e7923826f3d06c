package objects

import (
	"context"
	"net"
)

const (
	RetryPeriod      = retryPeriod
	FirstRetryPeriod = firstRetryPeriod
	StallTimeout     = stallTimeout
)

// Connect makes an S3 store open all of its connections with dial.
func Connect(s Store, dial func(context.Context, string, string) (net.Conn, error)) {
	base := s.(*bucket).transport.base
	base.DialContext, base.Proxy = dial, nil
}

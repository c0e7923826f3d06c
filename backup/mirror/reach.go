package mirror

import (
	"context"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/backup/mirror/peerpb"
	"pstorage/internal/retry"
	"pstorage/meta/mirrorpb"
)

// unlistedTimeout is how long a host that was not listed at the pairing tries to reach the peer. It
// is short, because a firewall may drop the packets of many such hosts.
const unlistedTimeout = 2 * time.Second

// Reach returns an error if a mirror needs its peer and this host cannot connect to it. It records
// nothing, and leaves all other faults to Replicate.
func (s *Site) Reach(ctx context.Context, id []byte) error {
	st, err := s.status(ctx, id)
	if err != nil || st.Mirror.Incoming != nil || st.Mirror.Summary().Comparing {
		return nil
	}
	p, _ := s.findPeer(ctx, func(p *mirrorpb.Peer) bool { return p.Name == st.Mirror.Peer && p.Paired })
	if p == nil {
		return nil
	}
	listed, timeout := slices.ContainsFunc(p.Listen, isLocal), unlistedTimeout
	if listed {
		timeout = connectTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for pauses := retry.NewBackoff(firstRetry, maxRetry); ; {
		err := s.call(p, func(l *link) error {
			_, err := ask(ctx, l, l.Describe, &peerpb.Summary{Mirror: NewID()})
			return err
		})
		if code := status.Code(err); code != codes.Unavailable && code != codes.DeadlineExceeded {
			return nil
		}
		// A listed host is the most likely to get through, so it waits for a peer that is starting.
		if !listed || retry.Sleep(ctx, pauses.NextBackOff()) != nil {
			return err
		}
	}
}

// isLocal reports whether this host can listen at an address.
func isLocal(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	c, err := net.ListenPacket("udp", net.JoinHostPort(host, "0"))
	return err == nil && c.Close() == nil
}

package meta

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"

	grpcpeer "google.golang.org/grpc/peer"

	"pstorage/meta/fsm"
	"pstorage/meta/trust/transport"
)

// unauthenticated are the machines that have streams open without proving their identity: chunk
// servers, and clients that use volumes. Closing the cluster would cut them off.
type unauthenticated struct {
	mu      sync.Mutex
	streams map[string]int // by address
}

// enter counts a new stream if its caller has not proved its identity. The handler calls leave when
// the stream ends.
func (s *unauthenticated) enter(ctx context.Context) (leave func()) {
	caller, known := grpcpeer.FromContext(ctx)
	if _, proven := transport.PeerOf(ctx); proven || !known {
		return func() {}
	}
	from := caller.Addr.String()
	if host, _, err := net.SplitHostPort(from); err == nil {
		from = host
	}
	s.add(from, 1)
	return func() { s.add(from, -1) }
}

func (s *unauthenticated) add(from string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.streams == nil {
		s.streams = map[string]int{}
	}
	if s.streams[from] += n; s.streams[from] == 0 {
		delete(s.streams, from)
	}
}

// isClosing reports whether machines have joined the cluster while it still answers all others.
func (s *Server) isClosing() (closing bool) {
	_ = s.View(func(v *fsm.View) error {
		closing = v.Protection().Mode != fsm.ModeClosed && len(v.CertifiedNodes()) > 0
		return nil
	})
	return closing
}

// list returns the addresses of these machines.
func (s *unauthenticated) list() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.streams))
}

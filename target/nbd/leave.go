package nbd

import (
	"context"
	"net"
	"os"
	"slices"

	"pstorage/cs/wire/polling"
)

// use is a connection's use of an export. It begins before the catalog is asked to open the export,
// and ends after the device is closed. So Leave also finds connections that are still negotiating,
// or already ending.
type use struct {
	server *Server
	export string
	nc     net.Conn
	cancel context.CancelFunc // stops waiting for the catalog
	ended  chan struct{}

	// guarded by Server.mu
	conn *conn // nil: transmission has not begun
	left bool  // Leave or Cut has found it
}

// beginUse registers a use. The returned context is for opening the export.
func (s *Server) beginUse(ctx context.Context, export string, nc net.Conn) (context.Context, *use) {
	u := &use{server: s, export: export, nc: nc, ended: make(chan struct{})}
	ctx, u.cancel = context.WithCancel(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uses[u] = struct{}{}
	return ctx, u
}

func (u *use) end() {
	u.cancel()
	u.server.mu.Lock()
	defer u.server.mu.Unlock()
	delete(u.server.uses, u)
	close(u.ended)
}

// Leave ends the connections to exports that move to another node, once the requests that were read
// are answered. The catalog must refuse the exports by then. Clients in transmission are not
// notified: what they send now is not read. Their sockets are returned, to be closed once the
// address is removed. Clients that are still negotiating are disconnected. Leave returns nil when
// nothing uses the exports any more. If ctx ends first, some connections may still be ending.
func (s *Server) Leave(ctx context.Context, exports ...string) (open []*os.File, err error) {
	open, all := s.leave(exports, (*conn).interrupt)
	for _, u := range all {
		select {
		case <-u.ended:
		case <-ctx.Done():
			return open, ctx.Err()
		}
	}
	return open, nil
}

// Cut ends the connections to exports at once, without answers. It does not wait. The sockets stay
// open, as those that Leave returns.
func (s *Server) Cut(exports ...string) (open []*os.File) {
	open, _ = s.leave(exports, func(c *conn) { c.fail(errShutdown) })
	return open
}

func (s *Server) leave(exports []string, end func(*conn)) (open []*os.File, all []*use) {
	var transmitting []*conn
	var negotiating []*use
	s.mu.Lock()
	for u := range s.uses {
		if !slices.Contains(exports, u.export) {
			continue
		}
		u.left, all = true, append(all, u)
		if u.conn != nil {
			transmitting = append(transmitting, u.conn)
		} else {
			negotiating = append(negotiating, u)
		}
	}
	s.mu.Unlock()
	for _, u := range negotiating {
		_ = u.nc.Close() // first, or the client would take the cancellation for a final refusal
		u.cancel()
	}
	for _, c := range transmitting {
		if !c.left.Swap(true) {
			if file := polling.Duplicate(c.nc); file != nil {
				open = append(open, file)
			}
		}
		end(c)
	}
	return open, all
}

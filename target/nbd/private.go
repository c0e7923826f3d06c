package nbd

import (
	"context"
	"fmt"
	"net"

	"pstorage/cs/wire/polling"
)

// ServeConn serves a connection that was made without a listener, such as one end of a socket pair.
// It returns when the server has no connections left, and their devices are closed.
func (s *Server) ServeConn(nc net.Conn) {
	s.heartbeatStart.Do(s.heartbeat)
	s.admit(polling.Take(nc))
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.open > 0 {
		s.ended.Wait()
	}
}

// Negotiate is Dial for a connection that exists already. If it fails, it closes the connection.
func Negotiate(ctx context.Context, conn net.Conn, export string) (e Export, err error) {
	d := newClientHandshake(ctx, conn)
	if err = d.greet(); err == nil {
		e, err = d.info(optGo, export)
	}
	if err = d.end(err); err != nil {
		return e, fmt.Errorf("NBD export %q: %w", export, err)
	}
	return e, nil
}

package consensus

import (
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// writeStep is how much of a request must be sent within each timeout.
	writeStep = 16 << 10
	// stallTimeout is how long any transfer may make no progress. Raft allows a large snapshot
	// hours.
	stallTimeout = 10 * time.Second
)

// newNetworkTransport returns Raft's transport with timeouts that follow progress. Its own limit
// the whole request, so a large one would never pass a slow link.
func newNetworkTransport(stream raft.StreamLayer, log hclog.Logger) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithLogger(progressStream{stream}, raftConnections, raftTimeout, log)
}

type progressStream struct{ raft.StreamLayer }

// Dial implements raft.StreamLayer.
func (s progressStream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := s.StreamLayer.Dial(address, timeout)
	if err != nil {
		return nil, err
	}
	return &senderConn{Conn: c, timeout: timeout}, nil
}

// Accept implements raft.StreamLayer.
func (s progressStream) Accept() (net.Conn, error) {
	c, err := s.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	return &receiverConn{Conn: c}, nil
}

// senderConn sends one request at a time. Its timeout starts again with each step of the request,
// and once more for the response.
type senderConn struct {
	net.Conn
	timeout time.Duration
}

// SetDeadline sets the timeout of the next request.
func (c *senderConn) SetDeadline(t time.Time) error {
	c.timeout = time.Until(t)
	return nil
}

func (c *senderConn) Write(p []byte) (written int, err error) {
	for written < len(p) {
		if err := c.SetWriteDeadline(time.Now().Add(min(c.timeout, stallTimeout))); err != nil {
			return written, err
		}
		n, err := c.Conn.Write(p[written:min(len(p), written+writeStep)])
		if written += n; err != nil {
			return written, err
		}
	}
	return written, c.SetReadDeadline(time.Now().Add(c.timeout))
}

// receiverConn closes when a request stalls. Raft reads a snapshot in its main loop, and can
// neither vote nor follow another leader meanwhile.
type receiverConn struct {
	net.Conn
	inRequest bool // something was read since the last response
}

func (c *receiverConn) Read(p []byte) (int, error) {
	var deadline time.Time
	if c.inRequest {
		deadline = time.Now().Add(stallTimeout)
	}
	if err := c.SetReadDeadline(deadline); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(p)
	if c.inRequest = true; err != nil {
		_ = c.Close() // Raft would wait again for the rest of a snapshot
	}
	return n, err
}

func (c *receiverConn) Write(p []byte) (int, error) {
	c.inRequest = false
	return c.Conn.Write(p)
}

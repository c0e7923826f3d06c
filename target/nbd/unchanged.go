package nbd

import (
	"context"
	"encoding/binary"

	"pstorage/blockstore/block"
)

// confirmUnchanged answers optUnchanged. The data is the identity of a connection, and a size in 8
// bytes. The server acknowledges if that connection is in transmission, and its volume works and
// still has that size.
//
// Mapped devices poll for a new size. NBD_OPT_INFO would cost three calls to the metadata servers
// each time, whereas an open volume learns its size when its lease is renewed.
func (n *negotiation) confirmUnchanged(data []byte) {
	if len(data) != identitySize+8 {
		n.refuse(repErrInvalid, "malformed connection ID or size")
		return
	}
	c := n.own.server.transmitting(Identity(data))
	if c == nil || exportSize(c.device.Size()) != binary.BigEndian.Uint64(data[identitySize:]) || block.Probe(c.device) != nil {
		n.refuse(repErrUnknown, "the connection has ended, or its export has changed")
		return
	}
	n.reply(repAck, nil)
}

// transmitting returns the connection with an identity, or nil unless it is in transmission.
func (s *Server) transmitting(id Identity) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.identified[id]; known != nil && known.conn != nil && !known.conn.ending.Load() {
		return known.conn
	}
	return nil
}

// IsUnchanged reports whether a server confirms that it still serves a connection, and that the
// export has a size. It is much cheaper than CurrentSize, which tells what has changed otherwise.
func IsUnchanged(ctx context.Context, address string, id Identity, size int64) bool {
	d, err := startHandshake(ctx, address)
	if err != nil {
		return false
	}
	var kind uint32
	if err = d.ask(optUnchanged, binary.BigEndian.AppendUint64(id[:], uint64(size))); err == nil {
		kind, _, _ = d.answer(optUnchanged) // a refusal leaves the handshake intact
		err = d.ask(optAbort, nil)
	}
	return d.end(err) == nil && d.conn.Close() == nil && kind == repAck
}

package nbd

import (
	"context"
	"encoding/binary"
	"time"

	"pstorage/blockstore/block"
)

// longPoll is the longest time for which a server delays its answer to optUnchanged.
const longPoll = 20 * time.Second

// confirmUnchanged answers optUnchanged. The data is the identity of a connection, and a size in 8
// bytes. The server refuses as soon as that connection is not in transmission, or its volume fails
// or has another size. It acknowledges after longPoll without such a change.
//
// Mapped devices wait for a new size this way. NBD_OPT_INFO would cost three calls to the metadata
// servers each time, whereas an open volume learns its size when its lease is renewed.
func (n *negotiation) confirmUnchanged(data []byte) {
	if len(data) != identitySize+8 {
		n.refuse(repErrInvalid, "malformed connection ID or size")
		return
	}
	s, size := n.own.server, binary.BigEndian.Uint64(data[identitySize:])
	end := time.NewTimer(min(longPoll, s.limits.Negotiation*2/3))
	defer end.Stop()
	for n.ctx.Err() == nil && s.serves(Identity(data), size) {
		select {
		case <-s.nextHeartbeat(): // one timer for all polls
		case <-n.ctx.Done():
		case <-end.C:
			n.reply(repAck, nil)
			return
		}
	}
	n.refuse(repErrUnknown, "the connection has ended, or its export has changed")
}

// serves reports whether a connection is in transmission, and its volume works and has a size.
func (s *Server) serves(id Identity, size uint64) bool {
	c := s.transmitting(id)
	return c != nil && exportSize(c.device.Size()) == size && block.Probe(c.device) == nil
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

// StaysUnchanged waits for up to 20 s, and reports whether a server has served a connection to an
// export of a size throughout. CurrentSize tells what has changed otherwise.
func StaysUnchanged(ctx context.Context, address string, id Identity, size int64) bool {
	d, err := startHandshake(ctx, address)
	return err == nil && d.staysUnchanged(id, size)
}

func (d *clientHandshake) staysUnchanged(id Identity, size int64) bool {
	var kind uint32
	err := d.ask(optUnchanged, binary.BigEndian.AppendUint64(id[:], uint64(size)))
	if err == nil {
		kind, _, _ = d.answer(optUnchanged) // a refusal leaves the handshake intact
		err = d.ask(optAbort, nil)
	}
	return d.end(err) == nil && d.conn.Close() == nil && kind == repAck
}

package wire

import (
	"io"
	"net"
	"time"
)

const (
	// maxTurnedAway is how many connections beyond the limit are answered at a time. Further ones are
	// closed at once.
	maxTurnedAway = 64
	// turnAwayTimeout is how long one may take for that.
	turnAwayTimeout = time.Second
	// complaintPause is between two lines in the log about it.
	complaintPause = time.Second
)

// turnAway answers the Hello of a connection beyond the limit, so that its client can say why it is
// refused, and closes it.
func (s *Server) turnAway(nc net.Conn) {
	select {
	case s.turningAway <- struct{}{}:
	default:
		nc.Close()
		return
	}
	if now, last := time.Now().UnixNano(), s.complained.Load(); now-last > int64(complaintPause) && s.complained.CompareAndSwap(last, now) {
		s.log.Warn("connection limit reached; refusing new connections", "connections", s.cfg.MaxConns, "client", nc.RemoteAddr())
	}
	go func() {
		defer func() { <-s.turningAway }()
		defer nc.Close()
		var b [RequestSize + helloSize]byte
		var r request
		if nc.SetDeadline(time.Now().Add(turnAwayTimeout)) != nil {
			return
		}
		if _, err := io.ReadFull(nc, b[:]); err != nil || r.get(b[:RequestSize]) != nil || r.op != OpHello {
			return
		}
		answer := make([]byte, ReplySize)
		(&reply{op: OpHello, status: Full, id: r.id, aux0: Version, aux1: uint64(s.cfg.Server)}).put(answer)
		_, _ = nc.Write(answer) // whoever is gone by now needs no answer
	}()
}

package meta

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/trust/join"
	"pstorage/meta/trust/transport"
)

// tell reports an event, if this server leads.
func (s *Server) tell(e events.Event) {
	if l := s.leader.Load(); l != nil {
		l.Report(e)
	}
}

// flushTimeout is how long a server that stops waits for its last events to be committed.
const flushTimeout = 500 * time.Millisecond

func (s *Server) flushEvents() {
	l := s.leader.Load()
	if l == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	go func() { // an earlier entry may be under way for longer
		defer cancel()
		l.FlushEvents(ctx)
	}()
	<-ctx.Done()
}

// refused reports a machine that was not let in, unless only its connection has failed.
func (s *Server) refused(who net.Addr, why error) {
	if _, broke := errors.AsType[net.Error](why); broke || errors.Is(why, io.EOF) || errors.Is(why, io.ErrUnexpectedEOF) || errors.Is(why, context.Canceled) ||
		errors.Is(why, join.ErrNotNow) || errors.Is(why, join.ErrElsewhere) {
		return
	}
	s.tell(event("node-refused", "{was|were} refused: "+status.Convert(why).Message(), hostOf(who)))
}

// resynced reports a metadata server that has got the whole state, as the log does not reach back
// far enough for it. A new one has to begin so, and one that was stopped for a while may have to.
func (s *Server) resynced(id raft.ServerID) {
	s.tell(event("metadata-server-resync", "{was|were} too far behind the log and received a full copy of the metadata", string(id)))
}

// setConfig sets parameters, and reports what has changed.
func (s *Server) setConfig(l *leader.Leader, ctx context.Context, in *metapb.SetConfigRequest) (*metapb.SetConfigReply, error) {
	before := l.Parameters()
	out, err := setConfig(l, ctx, in)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(in.Set)) {
		if was, is := before[name], out.Config[name]; was != is {
			l.Report(events.Event{Code: "setting-changed", What: fmt.Sprintf("parameter %s was changed from %s to %s; requested from %s",
				name, quoted(was), quoted(is), requester(ctx))})
		}
	}
	return out, nil
}

func quoted(value string) string {
	if value == "" {
		return "empty"
	}
	return value
}

// caller names who has sent a request: the machine's name, if it has proved that, or its address.
func caller(ctx context.Context) string {
	if peer, proven := transport.PeerOf(ctx); proven {
		return peer.Machine
	}
	p, known := grpcpeer.FromContext(ctx)
	if !known {
		return "this process"
	}
	return hostOf(p.Addr)
}

func hostOf(a net.Addr) string {
	if host, _, err := net.SplitHostPort(a.String()); err == nil {
		return host
	}
	return a.String()
}

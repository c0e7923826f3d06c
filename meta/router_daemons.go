package meta

import (
	"bufio"
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/metapb"
)

// daemonsRouter passes requests about daemons to the leader on this server, and reports about this
// server itself.
type daemonsRouter struct {
	metapb.UnimplementedDaemonsServer
	server *Server
}

func (r *daemonsRouter) Attend(stream grpc.BidiStreamingServer[metapb.FromDaemon, metapb.ToDaemon]) error {
	l := r.server.leader.Load()
	if l == nil {
		return r.server.notLeader()
	}
	return l.Daemons().Attend(stream)
}

func (r *daemonsRouter) ListDaemons(context.Context, *metapb.ListDaemonsRequest) (*metapb.ListDaemonsReply, error) {
	l := r.server.leader.Load()
	if l == nil {
		return nil, r.server.notLeader()
	}
	return l.Daemons().List(), nil
}

func (r *daemonsRouter) Report(in *metapb.ReportRequest, stream grpc.ServerStreamingServer[metapb.ReportPart]) error {
	if in.Id == "" {
		return r.server.report(stream)
	}
	l := r.server.leader.Load()
	if l == nil {
		return r.server.notLeader()
	}
	return l.Daemons().Report(stream.Context(), in.Id, stream.Send)
}

// partSize is how much of a report goes into one message.
const partSize = 64 << 10

// report sends this process's report about itself.
func (s *Server) report(stream grpc.ServerStreamingServer[metapb.ReportPart]) error {
	if s.config.Report == nil {
		return status.Error(codes.Unimplemented, "this metadata server makes no reports")
	}
	buffered := bufio.NewWriterSize(&partWriter{stream}, partSize)
	err := s.config.Report(buffered)
	if err == nil {
		err = buffered.Flush()
	}
	last := &metapb.ReportPart{Last: true}
	if err != nil {
		last.Error = err.Error()
	}
	return stream.Send(last)
}

// partWriter sends what is written as parts of a report.
type partWriter struct {
	stream grpc.ServerStreamingServer[metapb.ReportPart]
}

var _ io.Writer = (*partWriter)(nil)

// Write implements io.Writer.
func (w *partWriter) Write(p []byte) (int, error) {
	return len(p), w.stream.Send(&metapb.ReportPart{Data: p})
}

package meta

import (
	"bufio"
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// daemonsService answers calls about daemons. Every server reports about itself.
type daemonsService struct {
	metapb.UnimplementedDaemonsServer
	leader *leader.Leader // nil on a follower
	server *Server
}

func (d daemonsService) Attend(stream grpc.BidiStreamingServer[metapb.FromDaemon, metapb.ToDaemon]) error {
	return d.leader.Daemons().Attend(stream)
}

func (d daemonsService) ListDaemons(context.Context, *metapb.ListDaemonsRequest) (*metapb.ListDaemonsReply, error) {
	return d.leader.Daemons().List(), nil
}

func (d daemonsService) ConfirmStop(_ context.Context, in *metapb.ConfirmStopRequest) (*metapb.ConfirmStopReply, error) {
	d.leader.Daemons().NoteClosed(in.Id, in.Error)
	return &metapb.ConfirmStopReply{}, nil
}

func (d daemonsService) CheckRepository(ctx context.Context, in *metapb.BackupAccess) (*metapb.CheckRepositoryReply, error) {
	return d.leader.Daemons().TryRepository(ctx, in), nil
}

func (d daemonsService) Report(in *metapb.ReportRequest, stream grpc.ServerStreamingServer[metapb.ReportPart]) error {
	if in.Id == "" {
		return d.server.report(stream)
	}
	if d.leader == nil {
		return d.server.notLeader()
	}
	return d.leader.Daemons().Report(stream.Context(), in.Id, stream.Send)
}

// partSize is how much of a report goes into one message.
const partSize = 64 << 10

// report sends this process's report about itself.
func (s *Server) report(stream grpc.ServerStreamingServer[metapb.ReportPart]) error {
	if s.config.Report == nil {
		return status.Error(codes.Unimplemented, "this metadata server does not support reports")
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

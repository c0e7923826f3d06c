package meta

import (
	"context"

	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/trust/transport"
)

// jobsService connects workers to the leader's dispatcher.
type jobsService struct {
	metapb.UnimplementedJobsServer
	leader *leader.Leader
}

// Poll assigns jobs only to hosts with the admin role, because jobs take and delete snapshots and
// read credentials.
func (j jobsService) Poll(ctx context.Context, in *metapb.PollRequest) (*metapb.PollReply, error) {
	peer, proven := transport.PeerOf(ctx)
	in.Worker = peer.Node.String() + in.Worker
	reply, err := j.leader.Jobs().Poll(in, !proven || peer.Roles.Any(mayChange))
	return reply, leader.Status(err)
}

func (j jobsService) ListJobs(context.Context, *metapb.ListJobsRequest) (*metapb.ListJobsReply, error) {
	return j.leader.Jobs().List(), nil
}

func (j jobsService) GetCopy(ctx context.Context, in *metapb.GetCopyRequest) (*metapb.GetCopyReply, error) {
	return j.leader.CopyOffers().GetCopy(ctx, in)
}

func (j jobsService) OpenCopy(ctx context.Context, in *metapb.OpenCopyRequest) (*metapb.OpenReply, error) {
	return j.leader.CopyOffers().OpenCopy(ctx, in)
}

func (j jobsService) ReportCopy(ctx context.Context, in *metapb.ReportCopyRequest) (*metapb.ReportCopyReply, error) {
	return j.leader.CopyOffers().ReportCopy(ctx, in)
}

package leader

import (
	"context"

	"pstorage/meta/metapb"
)

// ReportDisks takes a daemon's report about the disks of its host.
func (l *Leader) ReportDisks(_ context.Context, in *metapb.ReportDisksRequest) (*metapb.ReportDisksReply, error) {
	if err := l.disks.Report(in); err != nil {
		return nil, Status(invalid("%v", err))
	}
	return &metapb.ReportDisksReply{}, nil
}

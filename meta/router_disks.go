package meta

import (
	"context"

	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// disksRouter passes reports about disks to the leader, as router does with other requests.
type disksRouter struct {
	metapb.UnimplementedDisksServer
	server *Server
}

func (r *disksRouter) ReportDisks(ctx context.Context, in *metapb.ReportDisksRequest) (*metapb.ReportDisksReply, error) {
	return route(ctx, r.server, in, (*leader.Leader).ReportDisks)
}

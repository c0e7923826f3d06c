package meta

import (
	"context"

	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// historyRouter passes requests for the last day's figures to the leader, as router does with
// others.
type historyRouter struct {
	metapb.UnimplementedHistoryServer
	server *Server
}

func (r *historyRouter) GetHistory(ctx context.Context, in *metapb.GetHistoryRequest) (*metapb.GetHistoryReply, error) {
	return route(ctx, r.server, in, (*leader.Leader).GetHistory)
}

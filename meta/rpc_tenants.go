package meta

import (
	"context"

	"google.golang.org/grpc"

	"pstorage/meta/fsm"
	"pstorage/meta/leader"
	"pstorage/meta/raft/requestid"
)

// admitTenant checks the calls of confined API tokens. Those that a limit applies to run one at a
// time for each tenant, so that each check sees the effect of the last call.
func (s *Server) admitTenant(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	tenant := requestid.IncomingTenant(ctx)
	if tenant == "" {
		return handler(ctx, req)
	}
	if err := s.checkResults(ctx); err != nil {
		return nil, err
	}
	check := callTable[info.FullMethod].tenant
	if check == unchecked {
		return handler(ctx, req)
	}
	if check.Exclusive(req) {
		key, _ := hashRequest([]byte(tenant), "tenant", nil) // only a message can fail
		leave, err := s.calls.enter(ctx, key)
		if err != nil {
			return nil, leader.Status(err)
		}
		defer leave()
	}
	l := s.leader.Load()
	if l == nil {
		return nil, s.notLeader()
	}
	if err := l.AdmitTenant(tenant, check, req); err != nil {
		return nil, leader.Status(err)
	}
	return handler(ctx, req)
}

// tenantOfEvent returns the tenant to whose share of the log a call's event counts, or "". Any host
// can send the header, so it must name a real tenant.
func (s *Server) tenantOfEvent(ctx context.Context) (tenant string) {
	if path := requestid.IncomingTenant(ctx); path != "" {
		_ = s.View(func(v *fsm.View) error { // without a state, no event is written
			if v.IsTenant(path) {
				tenant = path
			}
			return nil
		})
	}
	return tenant
}

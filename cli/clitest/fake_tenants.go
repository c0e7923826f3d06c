package clitest

import (
	"context"

	"google.golang.org/grpc"

	"pstorage/meta/metapb"
)

// noTenants is a cluster without confined tokens.
type noTenants struct{ metapb.AutomationClient }

func (noTenants) ListTenantLimits(context.Context, *metapb.ListTenantLimitsRequest, ...grpc.CallOption) (*metapb.ListTenantLimitsReply, error) {
	return &metapb.ListTenantLimitsReply{}, nil
}

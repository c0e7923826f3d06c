package client

import (
	"context"

	"google.golang.org/grpc"

	"pstorage/internal/reason"
	"pstorage/internal/release"
	"pstorage/meta/metapb"
)

// checkLevel fails if the cluster's leader is too old for this client. Such a leader would ignore
// the fields that it does not know, and report success. The level never falls, so one answer is
// enough. Other errors are those of an unreachable server.
func (c *Client) checkLevel(ctx context.Context, conn *grpc.ClientConn) error {
	if c.levelChecked.Load() {
		return nil
	}
	reply, err := metapb.NewMetaClient(conn).Members(ctx, &metapb.MembersRequest{})
	if interrupted(err) && !answered(err) {
		return err
	}
	leader := reply.GetLeader()
	if leader != "" && reply.Level < release.OldestLevel { // a follower may still be replaying its log
		reply, _ = metapb.NewMetaClient(c.At(leader)).Members(ctx, &metapb.MembersRequest{})
	}
	switch {
	case reply.GetLevel() >= release.OldestLevel:
		c.levelChecked.Store(true)
	case leader != "" && reply.GetLeader() == leader:
		return reason.Status(release.ClusterTooOld(leader)).Err()
	}
	return nil // without a leader, the call fails by itself
}

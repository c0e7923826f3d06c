package leader

import (
	"context"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// proposeAsCaller commits a RemoveName or a Rename with the rights of the caller's machine. Without
// the role admin, it must not destroy snapshots or quotas. The state machine checks that in the
// same step.
func (l *Leader) proposeAsCaller(ctx context.Context, c *fsmpb.Command) (any, error) {
	if peer, proven := transport.PeerOf(ctx); !proven || peer.Roles.Any(trust.Admin) {
		return l.consensus.Propose(ctx, c)
	}
	if remove := c.GetRemoveName(); remove != nil {
		remove.Restricted = true
	} else {
		c.GetRename().Restricted = true
	}
	return l.consensus.Propose(ctx, c)
}

package leader

import (
	"context"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// proposeAsCaller commits a RemoveName or a Rename with the rights of the caller's machine. Without
// the role admin, it must not destroy snapshots or quotas. The state machine checks that in the
// same step. While older metadata servers are members, only the check here applies.
func (l *Leader) proposeAsCaller(ctx context.Context, c *fsmpb.Command) (any, error) {
	if peer, proven := transport.PeerOf(ctx); !proven || peer.Roles.Any(trust.Admin) {
		return l.consensus.Propose(ctx, c)
	}
	err := l.View(func(v *fsm.View) error {
		if remove := c.GetRemoveName(); remove != nil {
			remove.Restricted = v.KnowsAccess()
		} else {
			c.GetRename().Restricted = v.KnowsAccess()
		}
		return v.CheckRestricted(c)
	})
	if err != nil {
		return nil, err
	}
	return l.consensus.Propose(ctx, c)
}

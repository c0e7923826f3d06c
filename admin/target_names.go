package admin

import (
	"context"
	"strings"

	"pstorage/admin/views"
	"pstorage/internal/nqn"
	"pstorage/meta/fsm"
)

// ISCSIName returns a name that no operation takes for a subsystem. The short name of an iSCSI
// target may look like an NQN, and then needs its prefix.
func ISCSIName(name string) string {
	if nqn.Is(name) {
		return fsm.TargetPrefix + strings.ToLower(name)
	}
	return name
}

// PreferISCSI resolves a name that looks like an NQN to the iSCSI target of that short name, unless
// the cluster confirms that there is none. It returns other names as they are.
func (c *Client) PreferISCSI(ctx context.Context, name string) string {
	if !nqn.Is(name) {
		return name
	}
	_, _, err := c.findTarget(ctx, "target", ISCSIName(name), false)
	if code := CodeOf(err); code == NotFound || code == Invalid { // a long NQN has no space for the prefix
		return name
	}
	return ISCSIName(name)
}

// CreateTargetAs is CreateTarget for a subsystem or an iSCSI target, whatever the name looks like.
// It refuses a name with which PreferISCSI would hide a subsystem.
func (c *Client) CreateTargetAs(ctx context.Context, subsystem bool, name string, o CreateTargetOptions) (views.Target, error) {
	full, other := ISCSIName(name), strings.TrimPrefix(name, fsm.TargetPrefix)
	if subsystem {
		full = nqn.Full(name)
		other = ISCSIName(full)
	}
	if subsystem || nqn.Is(other) {
		if t, _, err := c.findTarget(ctx, "target", other, false); err == nil {
			return views.Target{}, Errorf(Exists, "target %s already has this name with the other protocol; choose another name", t.GetName())
		}
	}
	return c.CreateTarget(ctx, full, o)
}

package api

import (
	"context"

	"pstorage/admin"
	"pstorage/meta/fsm"
)

// MoveTargetRequest names the destination of a target, and of those that share its addresses.
type MoveTargetRequest struct {
	Host  string `json:"host,omitempty" doc:"A name or ID. With high availability, the default is the best other host. Without, it must be this server's host."`
	Force bool   `json:"force,omitempty" doc:"With high availability, move the target even if initiators may get errors."`
}

func (c *caller) moveTarget(ctx context.Context, in *struct {
	TargetChange
	Body MoveTargetRequest
}) (*tagged[Target], error) {
	t, err := c.admin.Target(ctx, in.Target)
	if err != nil {
		return nil, missing(err, "target", in.Target)
	}
	if err := c.checkTarget(ctx, in.TargetChange); err != nil { // a move changes nothing that the ETag covers
		return nil, err
	}
	resource, err := c.admin.Resource(ctx, fsm.TargetResource+t.IQN)
	if isNotFound(err) {
		return c.moveTargetHere(ctx, t.IQN, in.Body.Host)
	}
	if err == nil {
		_, err = c.admin.MoveResource(ctx, resource.Name, in.Body.Host, in.Body.Force)
	}
	if err != nil {
		return nil, err
	}
	return targetReply(c.admin.Target(ctx, t.IQN))
}

// moveTargetHere moves a target without high availability. Its addresses do not follow, so the
// request has to name the host: it must not depend on the server that a load balancer has chosen.
func (c *caller) moveTargetHere(ctx context.Context, iqn, host string) (*tagged[Target], error) {
	here, err := c.admin.ThisHost()
	if err != nil {
		return nil, err
	}
	if isHere := host == here.Name || host == here.Shown || host == here.ID; host == "" || !isHere {
		return nil, problem(admin.Refused, "target %s is not highly available, so this server can move it only to its own host; set host to %q, "+
			"send the request to the destination, or run \"shaman join\" on both hosts", iqn, here.Shown)
	}
	return targetReply(c.admin.MoveTarget(ctx, iqn, targetWait))
}

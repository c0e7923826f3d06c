package meta

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
	"pstorage/meta/targetpb"
)

// newCall identifies a call. A step of a request with an idempotency key does not depend on its
// caller or its request ID, because any server's API can repeat it.
func newCall(ctx context.Context, attempt requestid.Attempt, method, command string, req proto.Message) (c *call, err error) {
	c = &call{command: command}
	if c.terms, err = requestid.IncomingTerms(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", err, fsm.ErrInvalid)
	}
	if len(c.terms.GetKey()) > 0 {
		c.key, err = hashRequest(slices.Concat(c.terms.Key, c.terms.Nonce), method, portable(req))
	} else {
		c.key, err = requestKeyOf(ctx, attempt.ID, method, req)
	}
	return c, err
}

// portable returns a request without the fields that differ between its attempts.
func portable(req proto.Message) proto.Message {
	switch in := req.(type) {
	case *targetpb.CreateTargetRequest: // any host can send it
		in = proto.CloneOf(in)
		in.Host, in.HostId, in.Boot = "", "", ""
		return in
	case *metapb.SwitchSnapshotRequest: // the first attempt changes the volume's file
		return &metapb.SwitchSnapshotRequest{Id: in.Id}
	}
	return req
}

// checkTerms refuses a call before its handler does anything, such as recalling a lease. It also
// covers handlers that find nothing to change. The state machine checks the terms again.
func (t *term) checkTerms(ctx context.Context, terms *metapb.Terms) error {
	if terms == nil {
		return nil
	}
	check := func(v *fsm.View) error {
		return v.CheckTerms(terms.Key, terms.Nonce, preconditionIn(terms.Precondition))
	}
	if t.View(check) == nil {
		return nil
	}
	if err := t.Verify(ctx); err != nil { // a deposed leader would refuse the call for the wrong reason
		return err
	}
	return t.View(check)
}

// preconditionOf returns the precondition of a command: that of the context's call, until the call
// has taken effect.
func preconditionOf(ctx context.Context, c *fsmpb.Command) *fsmpb.Precondition {
	call, ok := ctx.Value(callKey{}).(*call)
	if !ok || call.committed.Load() || c.GetReply() != nil {
		return nil
	}
	return preconditionIn(call.terms.GetPrecondition())
}

func preconditionIn(p *metapb.Precondition) *fsmpb.Precondition {
	if p == nil {
		return nil
	}
	return &fsmpb.Precondition{Path: p.Path, Uuid: p.Uuid, Snapshot: p.Snapshot, Revision: p.Revision, Task: p.Task, Export: p.Export, Target: p.Target}
}

package admin

import (
	"context"

	"pstorage/admin/attr"
	"pstorage/internal/release"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// requireLevel fails unless all metadata servers know a level above release.OldestLevel. An older
// leader would ignore the fields that it does not know, and report success.
func (c *Client) requireLevel(ctx context.Context, level uint64, feature string) error {
	if c.level.Load() >= level {
		return nil
	}
	reply, err := callMeta(ctx, c, metapb.MetaClient.Members, &metapb.MembersRequest{})
	if err == nil && reply.GetLevel() < level { // any server answers, even one that still replays its log
		if _, err = c.lookup(ctx, "/"); err == nil { // finds the leader
			reply, err = callMeta(ctx, c, metapb.MetaClient.Members, &metapb.MembersRequest{})
		}
	}
	if err != nil {
		return c.Explain("contact the cluster", err)
	}
	if reply.GetLevel() < level {
		return Errorf(Refused, "cannot use %s below metadata level %d; %w", feature, level, fsm.ErrLevel)
	}
	c.level.Store(reply.GetLevel())
	return nil
}

// protoAttributes validates attributes, and converts them for the metadata servers.
func (c *Client) protoAttributes(ctx context.Context, values attr.Values) (*metapb.Attributes, error) {
	attributes, err := values.Proto()
	if err != nil {
		return nil, &Error{Invalid, err}
	}
	if level, feature := fsm.LevelToSet(attributes); level > release.OldestLevel {
		err = c.requireLevel(ctx, level, feature)
	}
	return attributes, err
}

package admin

import (
	"context"

	"pstorage/admin/attr"
	"pstorage/meta/metapb"
)

// PlacementError is the cause of an error with the code Refused if a volume's data has no place.
type PlacementError struct {
	Obstacle string // what is missing, and what to do
}

func (e *PlacementError) Error() string { return e.Obstacle }

// CheckPlacement returns a PlacementError if the first write to a volume would have to wait, for
// free space or for more chunk servers. The volume and its directory need not exist. The attributes
// override those that it has or would inherit. Its size does not matter, because volumes are thin.
func (c *Client) CheckPlacement(ctx context.Context, name string, attributes attr.Values) error {
	own, err := attributes.Proto()
	if err != nil {
		return &Error{Invalid, err}
	}
	ctx = unconditional(ctx)
	query := &metapb.PlacementQuery{Path: NamespacePath(name), Attributes: own}
	reply, err := callMeta(ctx, c, metapb.MetaClient.Space, &metapb.SpaceRequest{Placement: query})
	if obstacle := reply.GetPlacement().GetObstacle(); obstacle != "" {
		return &Error{Refused, &PlacementError{obstacle}}
	}
	return c.Explain(name, err)
}

// requireSpace is CheckPlacement before a creation. Repeating a successful one still passes.
func (c *Client) requireSpace(ctx context.Context, name string, attributes attr.Values) error {
	err := c.CheckPlacement(ctx, name, attributes)
	if CodeOf(err) != Refused {
		return err
	}
	if _, absent := c.lookup(unconditional(ctx), NamespacePath(name)); absent == nil {
		return nil
	}
	return Errorf(Refused, "cannot create %s: %w", name, err)
}

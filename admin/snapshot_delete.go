package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// DeleteSnapshotsPlan is the deletion of snapshots.
type DeleteSnapshotsPlan struct {
	Snapshots []views.Snapshot
}

// Names returns the snapshots' names, comma-separated.
func (p *DeleteSnapshotsPlan) Names() string {
	var names []string
	for _, s := range p.Snapshots {
		names = append(names, s.At())
	}
	return strings.Join(names, ", ")
}

// Question returns what to ask before the deletion. It names the LUN of a snapshot that has one.
func (p *DeleteSnapshotsPlan) Question() string {
	if s := p.Snapshots; len(s) == 1 && s[0].LUN != nil {
		return fmt.Sprintf("Delete snapshot %s of LUN %d of %s?", s[0].UUID, *s[0].LUN, s[0].Target)
	}
	return "Delete " + p.Names() + "?"
}

// PlanDeleteSnapshots finds snapshots, each once. It refuses several snapshots if one of them
// cannot be deleted.
func (c *Client) PlanDeleteSnapshots(ctx context.Context, names ...string) (*DeleteSnapshotsPlan, error) {
	p := &DeleteSnapshotsPlan{}
	for _, name := range names {
		s, err := c.Snapshot(ctx, name)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(p.Snapshots, func(other views.Snapshot) bool { return other.UUID == s.UUID }) {
			p.Snapshots = append(p.Snapshots, s)
		}
	}
	for _, s := range p.Snapshots {
		switch {
		case len(p.Snapshots) == 1: // the metadata servers report it
		case s.Protected:
			return nil, Errorf(Refused, "delete %s: it is protected against being deleted; none was deleted", s.At())
		case len(s.Clones) > 0:
			return nil, Errorf(Refused, "delete %s: clones need it (%s); none was deleted", s.At(), strings.Join(s.Clones, ", "))
		}
	}
	return p, nil
}

// DeleteSnapshots deletes the planned snapshots by their UUIDs. It stops at the first error.
func (c *Client) DeleteSnapshots(ctx context.Context, p *DeleteSnapshotsPlan) error {
	for i, s := range p.Snapshots {
		id, err := snapshotID(s.UUID)
		if err == nil {
			_, err = callMeta(ctx, c, metapb.MetaClient.DeleteSnapshot, &metapb.DeleteSnapshotRequest{Id: id})
		}
		if err = c.explainSnapshot("delete "+s.At(), err); err != nil && i > 0 {
			err = fmt.Errorf("%w (%d of the %d were deleted before it)", err, i, len(p.Snapshots))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

package admin

import (
	"context"
	"slices"

	"pstorage/admin/views"
	"pstorage/meta/targetpb"
)

// LUNs is a selection of the LUNs of a target.
type LUNs struct {
	IQN  string
	LUNs []views.LUN
}

// SelectLUNs returns one LUN of a target, or all of them if number is nil.
func (c *Client) SelectLUNs(ctx context.Context, target string, number *uint32) (s LUNs, err error) {
	if s.IQN, err = IQN(target); err != nil {
		return s, err
	}
	t, _, err := c.findTarget(ctx, "target", s.IQN, false)
	if err != nil {
		return s, err
	}
	if s.LUNs = views.NewTarget(t, "").LUNs; len(s.LUNs) == 0 {
		return s, Errorf(NotFound, "target %s has no LUNs", s.IQN)
	}
	if s.LUNs = slices.DeleteFunc(s.LUNs, func(l views.LUN) bool { return number != nil && l.Number != *number }); len(s.LUNs) == 0 {
		return s, Errorf(NotFound, "target %s has no LUN %d", s.IQN, *number)
	}
	return s, nil
}

// label adds the target and the LUN to those snapshots that are of the selection.
func (s LUNs) label(snapshots []views.Snapshot) []views.Snapshot {
	for i := range snapshots {
		for _, l := range s.LUNs {
			if l.Volume == snapshots[i].Volume {
				snapshots[i].Target, snapshots[i].LUN = s.IQN, &l.Number
			}
		}
	}
	return snapshots
}

// TakeLUNSnapshots takes snapshots of LUNs at the same moment.
func (c *Client) TakeLUNSnapshots(ctx context.Context, s LUNs, o SnapshotOptions) ([]views.Snapshot, error) {
	volumes := views.Map(s.LUNs, func(l views.LUN) string { return l.Volume })
	taken, err := c.TakeSnapshots(ctx, volumes, o)
	return s.label(taken), err
}

// ListLUNSnapshots lists the snapshots of each LUN, the oldest first.
func (c *Client) ListLUNSnapshots(ctx context.Context, s LUNs) ([]views.Snapshot, error) {
	all := []views.Snapshot{}
	for _, l := range s.LUNs {
		list, err := c.ListSnapshots(ctx, l.Volume)
		if err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(list, func(s views.Snapshot) bool { return s.Kept })...)
	}
	return s.label(all), nil
}

// LUNSnapshot describes the snapshot with a UUID, which must be of a LUN.
func (c *Client) LUNSnapshot(ctx context.Context, uuid string) (s views.Snapshot, err error) {
	if uuid == "" {
		return s, Errorf(Invalid, "a snapshot UUID is required (-u UUID)")
	}
	if _, err := snapshotID(uuid); err != nil {
		return s, Errorf(Invalid, `invalid UUID %q; "pstorage iscsi snapshot-list" shows the UUID of each snapshot`, uuid)
	}
	if s, err = c.Snapshot(ctx, uuid); err != nil {
		return s, err
	}
	reply, err := callTargets(ctx, c, "list targets", targetpb.TargetsClient.ListTargets, &targetpb.ListTargetsRequest{})
	for _, t := range reply.GetTargets() {
		s = LUNs{t.GetName(), views.NewTarget(t, "").LUNs}.label([]views.Snapshot{s})[0]
	}
	if err == nil && s.LUN == nil {
		err = Errorf(NotFound, "snapshot %s belongs to volume %s, which is not a LUN; use %q", uuid, s.Volume, "pstorage snapshot info")
	}
	return s, err
}

// PlanDeleteLUNSnapshot is PlanDeleteSnapshots for a snapshot of a LUN.
func (c *Client) PlanDeleteLUNSnapshot(ctx context.Context, uuid string) (*DeleteSnapshotsPlan, error) {
	s, err := c.LUNSnapshot(ctx, uuid)
	if err != nil {
		return nil, err
	}
	return &DeleteSnapshotsPlan{Snapshots: []views.Snapshot{s}}, nil
}

// PlanLUNRollback is PlanRollback for a snapshot of a LUN.
func (c *Client) PlanLUNRollback(ctx context.Context, uuid string) (*RollbackPlan, error) {
	s, err := c.LUNSnapshot(ctx, uuid)
	if err != nil {
		return nil, err
	}
	p, err := c.PlanRollback(ctx, uuid)
	if err == nil {
		p.Snapshot = s
	}
	return p, err
}

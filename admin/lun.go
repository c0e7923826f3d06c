package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/meta/targetpb"
)

// GrowLUN enlarges a LUN to a size in bytes, even while it is in use.
func (c *Client) GrowLUN(ctx context.Context, target string, number uint32, bytes uint64) (views.Target, error) {
	return c.onTarget(target, func(iqn string, _ Host) (*targetpb.Target, error) {
		if err := checkVolumeSize(bytes); err != nil {
			return nil, err
		}
		return callTargets(ctx, c, fmt.Sprintf("enlarge LUN %d of %s", number, iqn), targetpb.TargetsClient.GrowLun,
			&targetpb.GrowLunRequest{Name: iqn, Number: number, Size: bytes})
	})
}

// DeleteLUNPlan describes the deletion of a LUN. A plan that has only a name and a number deletes
// the LUN whatever it holds.
type DeleteLUNPlan struct {
	Name     string // of the target
	Number   uint32
	Target   views.Target // with its LUNs and sessions
	Revision uint64       // of the target when it was planned; 0: any
	Force    bool         // delete it although initiators are logged in; the plan sets it if some are
}

// PlanDeleteLUN returns what DeleteLUN would delete, and the initiators that would lose it.
func (c *Client) PlanDeleteLUN(ctx context.Context, target string, number uint32) (*DeleteLUNPlan, error) {
	iqn, err := IQN(target)
	if err != nil {
		return nil, err
	}
	t, _, err := c.findTarget(ctx, "target", iqn, true)
	if err != nil {
		return nil, err
	}
	p := &DeleteLUNPlan{Name: iqn, Number: number, Target: views.NewTarget(t, t.GetHost()), Revision: t.GetRevision()}
	p.Force = len(p.Target.Sessions) > 0 && p.Question() != ""
	return p, nil
}

// Question returns what to ask before the deletion. It is empty if there is no such LUN, which
// DeleteLUN reports.
func (p *DeleteLUNPlan) Question() string {
	i := slices.IndexFunc(p.Target.LUNs, func(l views.LUN) bool { return l.Number == p.Number })
	if i < 0 {
		return ""
	}
	question := fmt.Sprintf("Remove %s of %s and all its data?", lunsText(p.Target.LUNs[i]), p.Name)
	if len(p.Target.Sessions) > 0 {
		return "They lose the disk at once. " + question
	}
	return question
}

// DeleteLUN deletes a LUN and its data. If initiators prevent that, it fails with a
// *ConnectedError.
func (c *Client) DeleteLUN(ctx context.Context, p *DeleteLUNPlan) (views.Target, error) {
	return c.onTarget(p.Name, func(iqn string, _ Host) (*targetpb.Target, error) {
		t, err := callTargets(ctx, c, fmt.Sprintf("remove LUN %d of %s", p.Number, iqn), targetpb.TargetsClient.RemoveLun,
			&targetpb.RemoveLunRequest{Name: iqn, Number: p.Number, Revision: p.Revision, Force: p.Force})
		if err == nil || p.Force {
			return t, err
		}
		if t, _, _ = c.findTarget(ctx, "target", iqn, true); len(t.GetSessions()) == 0 {
			return nil, err
		}
		text := err.Error() + ": log them out first, or give --force if they may lose the disk"
		return nil, &Error{Refused, &ConnectedError{views.NewTarget(t, t.GetHost()), text}}
	})
}

// lunsText lists LUNs with their sizes.
func lunsText(luns ...views.LUN) string {
	var texts []string
	for _, l := range luns {
		texts = append(texts, fmt.Sprintf("LUN %d (%s, %s used)", l.Number, size.Format(l.Size), size.Format(l.Used)))
	}
	return strings.Join(texts, ", ")
}

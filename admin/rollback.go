package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// RollbackPlan is the rollback of a volume to a snapshot, which discards what was written since the
// newest snapshot.
type RollbackPlan struct {
	Snapshot   views.Snapshot
	Volume     views.Volume  // as it is now; each rollback changes its ID
	Claims     []views.Claim // that the rollback invalidates
	LowOnSpace bool          // the trash is on, but needs the space of the present state
}

// Warning says that the trash may not keep the present state, or that the rollback undoes an
// enlargement of the volume; empty: neither.
func (p *RollbackPlan) Warning() string {
	var sentences []string
	if p.LowOnSpace {
		sentences = append(sentences, tightTrashWarning("the present state of "+p.Snapshot.Volume))
	}
	if p.Snapshot.Size < p.Volume.Size {
		sentences = append(sentences, fmt.Sprintf("The rollback shrinks %s from %s to %s, its size when the snapshot was taken.",
			p.Snapshot.Volume, size.Format(p.Volume.Size), size.Format(p.Snapshot.Size)))
	}
	return strings.Join(sentences, " ")
}

// Question returns what to ask before the rollback, with the warning. It names the LUN of a
// snapshot that has one.
func (p *RollbackPlan) Question() string {
	s := p.Snapshot
	what := s.Volume + " to " + s.At()
	if s.LUN != nil {
		what = fmt.Sprintf("LUN %d of %s to snapshot %s", *s.LUN, s.Target, s.UUID)
	}
	effect := "All changes since its most recent snapshot will be lost. "
	toTrash := p.Volume.TrashSeconds > 0 && !p.LowOnSpace
	if s.Kept && p.Volume.ID == 0 {
		effect = "This restores the deleted file. "
	} else if s.Kept && !toTrash {
		effect = "The snapshot is of an earlier file of that name. The contents of the present file will be lost. "
	} else if toTrash {
		effect = "Its present state stays in the trash for up to " + p.Volume.Trash + ", unless its space is needed. "
	}
	return strings.TrimSpace("Roll back "+what+"? "+effect+p.Warning()) + claimsSentence(p.Claims)
}

// PlanRollback plans the rollback of a snapshot's volume. If that has lost its name in a mount or a
// ploop disk, the rollback restores it in place of the file that has the name now, if any.
func (c *Client) PlanRollback(ctx context.Context, snapshot string) (*RollbackPlan, error) {
	found, err := c.findSnapshot(ctx, snapshot)
	if err != nil {
		return nil, err
	}
	s, kept := views.NewSnapshot(found), found.GetKeptFile()
	if kept != nil {
		s.Volume = kept.Path[1:]
	}
	file, err := c.lookup(ctx, "/"+s.Volume)
	if err != nil && (kept == nil || status.Code(err) != codes.NotFound) {
		return nil, c.Explain("roll back "+s.Volume, err)
	}
	claims, err := findClaims(ctx, c, volumeClaims(s.Volume), false)
	if err != nil {
		return nil, err
	}
	v := views.NewVolume(file)
	return &RollbackPlan{s, v, views.NewClaims(claims), v.TrashSeconds > 0 && trashIsTight(ctx, c, v.Name)}, nil
}

// Rollback rolls a volume back, unless it is in use or was rolled back since the plan. If its last
// client did not close it, Rollback opens and closes it first.
func (c *Client) Rollback(ctx context.Context, p *RollbackPlan) (v views.Volume, err error) {
	if p == nil {
		return views.Volume{}, errNoPlan
	}
	err = invalidating(ctx, c, volumeClaims(p.Snapshot.Volume), func() (err error) {
		v, err = rollBack(ctx, c, p)
		return err
	})
	return v, err
}

func rollBack(ctx context.Context, c *Client, p *RollbackPlan) (views.Volume, error) {
	id, err := snapshotID(p.Snapshot.UUID)
	if err != nil {
		return views.Volume{}, err
	}
	var file *metapb.FileInfo
	h, what := holder{c: c}, "roll back "+p.Snapshot.Volume
	defer h.release()
	err = h.do(ctx, func() (err error) {
		if err = h.release(); err == nil {
			file, err = callMeta(ctx, c, metapb.MetaClient.SwitchSnapshot, &metapb.SwitchSnapshotRequest{Id: id, File: p.Volume.ID})
		}
		return err
	})
	switch {
	case errors.Is(err, errContended):
		return views.Volume{}, Errorf(Unavailable, "%s: %w", what, err)
	case status.Code(err) == codes.Aborted:
		return views.Volume{}, Errorf(Refused, "%s: another user rolled the volume back in the meantime", what)
	}
	return views.NewVolume(file), c.explainSnapshot(what, err)
}

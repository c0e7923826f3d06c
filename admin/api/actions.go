package api

import (
	"cmp"
	"context"

	"pstorage/admin"
	"pstorage/admin/views"
)

// volumeToActOn is volumeToChange for a POST, which can have an idempotency key. If the action
// invalidates the request's own ETag or name, all attempts act on what the first one has found. The
// result then has only the fields that identify the volume.
func (c *caller) volumeToActOn(ctx context.Context, in VolumeChange, renames bool) (context.Context, views.Volume, error) {
	if in.any() && !renames {
		return c.volumeToChange(ctx, in)
	}
	type identity struct {
		Name, UUID   string
		ID, Revision uint64
	}
	found, err := once(ctx, c, "volume", func() (identity, error) {
		_, v, err := c.volumeToChange(ctx, in)
		return identity{v.Name, v.UUID, v.ID, v.Revision}, err
	})
	v := views.Volume{Name: found.Name, UUID: found.UUID, ID: found.ID, Revision: found.Revision}
	if err == nil && !c.scope.holds(v.Name) { // the token's directory has been renamed since
		err = errChanged
	}
	if err != nil {
		return nil, v, err
	}
	ctx, err = in.on(ctx, v)
	return ctx, v, err
}

// ResizeRequest enlarges a volume.
type ResizeRequest struct {
	Size uint64 `json:"size" doc:"A multiple of 512, and at least the current size."`
}

func (c *caller) resizeVolume(ctx context.Context, in *struct {
	VolumeChange
	Body ResizeRequest
}) (*tagged[Volume], error) {
	ctx, v, err := c.volumeToActOn(ctx, in.VolumeChange, false)
	if err == nil {
		v, err = c.admin.ResizeVolume(ctx, v.Name, in.Body.Size)
	}
	return c.volumeReply(v), err
}

// RenameRequest renames a volume that is not in use.
type RenameRequest struct {
	Name string `json:"name" doc:"The new name, which can be in another directory."`
}

func (c *caller) renameVolume(ctx context.Context, in *struct {
	VolumeChange
	ClaimClearing
	Body RenameRequest
}) (*tagged[Volume], error) {
	name, err := c.scope.newVolumeName(in.Body.Name)
	if err != nil {
		return nil, err
	}
	change, v, err := c.volumeToActOn(ctx, in.VolumeChange, true)
	if err != nil {
		return nil, err
	}
	var failure error
	oldName := v.Name
	if name != oldName {
		failure = c.admin.RenameVolume(in.clearing(change), oldName, name)
	}
	if v, err = c.volume(ctx, v.UUID); err == nil && v.Name == name { // perhaps by another attempt
		failure = nil
	}
	if err := cmp.Or(failure, err); err != nil {
		return nil, err
	}
	return c.replyWithClaims(ctx, v, oldName), nil
}

// RollbackRequest discards what was written to a volume since its most recent snapshot.
type RollbackRequest struct {
	Snapshot string `json:"snapshot" doc:"A snapshot of the volume, as NAME, VOLUME@NAME or UUID."`
}

func (c *caller) rollBackVolume(ctx context.Context, in *struct {
	VolumeChange
	ClaimClearing
	Body RollbackRequest
}) (*tagged[Volume], error) {
	change, v, err := c.volumeToActOn(ctx, in.VolumeChange, false)
	if err != nil {
		return nil, err
	}
	given := in.Body.Snapshot
	if !isUUID(given) && !isSnapshotName(given) {
		given = v.Name + "@" + given
	}
	s, err := c.snapshot(ctx, given)
	if err != nil {
		return nil, err
	}
	if s.Volume != v.Name || s.Kept {
		return nil, problem(admin.Invalid, "%q is not a snapshot of %q", given, v.Name)
	}
	if v, err = c.admin.Rollback(in.clearing(change), &admin.RollbackPlan{Snapshot: s, Volume: v}); err != nil {
		return nil, err
	}
	return c.replyWithClaims(ctx, v, v.Name), nil
}

func (c *caller) flattenVolume(ctx context.Context, in *struct{ VolumeChange }) (*located[Task], error) {
	ctx, v, err := c.volumeToActOn(ctx, in.VolumeChange, false)
	if err != nil {
		return nil, err
	}
	t, err := c.admin.StartFlatten(ctx, v.Name)
	return c.accepted(t), err
}

func (c *caller) acknowledgeLoss(ctx context.Context, in *struct {
	VolumeChange
	Continue bool `query:"continue" doc:"Stop waiting for chunk servers that are down after a crash. Data that only they have is lost."`
}) (*reply[views.AcknowledgedLoss], error) {
	ctx, v, err := c.volumeToActOn(ctx, in.VolumeChange, false)
	if err != nil {
		return nil, err
	}
	loss, err := c.admin.Scrubber().Acknowledge(ctx, v.Name, admin.AcknowledgeOptions{Continue: in.Continue})
	return &reply[views.AcknowledgedLoss]{loss}, err
}

// recoverPacked only starts the recovery. The volume's packing.recovering_packs shows its progress.
func (c *caller) recoverPacked(ctx context.Context, in *struct{ VolumeChange }) (*tagged[Volume], error) {
	ctx, v, err := c.volumeToActOn(ctx, in.VolumeChange, false)
	if err != nil {
		return nil, err
	}
	plan, err := c.admin.PlanPackRecovery(ctx, v.Name)
	if err == nil {
		v, err = plan.Start(ctx)
	}
	return c.volumeReply(v), err
}

// CloneRequest describes a new clone.
type CloneRequest struct {
	Name   string       `json:"name" doc:"Its directory must exist."`
	Size   uint64       `json:"size,omitempty" doc:"At least the size of the source, which is the default."`
	Labels views.Labels `json:"labels,omitempty"`
	Attributes
	Consent
}

func (c *caller) cloneVolume(ctx context.Context, in *struct {
	VolumeChange
	Body CloneRequest
}) (*created[Volume], error) {
	ctx, v, err := c.volumeToActOn(ctx, in.VolumeChange, false)
	if err = cmp.Or(err, checkUnambiguous(v)); err != nil {
		return nil, err
	}
	return c.clone(ctx, "/"+v.Name, in.Body) // the slash keeps a name from being read as a UUID
}

func (c *caller) cloneSnapshot(ctx context.Context, in *struct {
	SnapshotPath
	Body CloneRequest
}) (*created[Volume], error) {
	s, err := c.snapshot(ctx, in.Snapshot)
	if err != nil {
		return nil, err
	}
	return c.clone(ctx, s.UUID, in.Body)
}

func (c *caller) clone(ctx context.Context, source string, r CloneRequest) (*created[Volume], error) {
	name, err := c.scope.newVolumeName(r.Name)
	values, invalid := r.values(c.scope)
	if err = cmp.Or(err, invalid); err != nil {
		return nil, err
	}
	o := admin.CloneOptions{Size: r.Size, Attributes: values, Labels: r.Labels, AcceptWeaker: r.AcceptWeaker}
	clones, err := c.admin.CreateClones(ctx, source, []string{name}, o)
	if err != nil {
		return nil, err
	}
	return c.volumeReply(clones[0]).at("volumes", clones[0].UUID), nil
}

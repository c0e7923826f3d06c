package api

import (
	"cmp"
	"context"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/meta/fsm"
)

// Volume is a thin-provisioned block device.
type Volume struct {
	Name          string         `json:"name"`
	UUID          string         `json:"uuid" doc:"Stays the same after a rename or a rollback."`
	Size          uint64         `json:"size"`
	Allocated     uint64         `json:"allocated" doc:"The size of the chunks that were written to, before replication."`
	Earlier       uint64         `json:"allocated_earlier,omitempty" doc:"The size of the chunks from before rollbacks, which allocated does not include."`
	Status        string         `json:"status" doc:"healthy, doubtful, degraded, blocked, offline, damaged, importing or unknown."`
	LostBlocks    uint64         `json:"lost_blocks,omitempty" doc:"The 4 KiB blocks that are lost in the volume or its snapshots."`
	Labels        views.Labels   `json:"labels,omitempty"`
	HolderHost    string         `json:"holder_host,omitempty" doc:"The host that has the volume open."`
	SnapshotCount uint64         `json:"snapshot_count"`
	CloneOf       string         `json:"clone_of,omitempty" doc:"The source of a clone, unless it is outside the directory of a confined token."`
	Flattening    bool           `json:"flattening,omitempty"`
	Created       time.Time      `json:"created,omitzero"`
	LastBackup    *LastBackup    `json:"last_backup,omitempty"`
	Packing       *views.Packing `json:"packing,omitempty" doc:"Absent without erasure coding and compression."`
	StaleClaims   []Claim        `json:"stale_claims,omitempty" doc:"Only in the response to a rollback or rename: the clients that may still hold the old data."`
	Attributes
}

// LastBackup is the newest backup of a volume, and the failure of the last attempt.
type LastBackup struct {
	Verified   time.Time `json:"verified,omitzero" doc:"When its structure was last found intact."`
	Damaged    bool      `json:"damaged,omitempty" doc:"It is damaged or has vanished. The next backup replaces it."`
	ID         string    `json:"id,omitempty"`
	Repository string    `json:"repository,omitempty" doc:"Its name or location. Absent for a confined token."`
	Time       time.Time `json:"time,omitzero"`
	Failed     time.Time `json:"failed,omitzero" doc:"When the last attempt failed. Absent if it succeeded."`
	Error      string    `json:"error,omitempty" doc:"Why it failed. Absent for a confined token, because it can name other volumes."`
}

func (c *caller) newVolume(v views.Volume) Volume {
	out := Volume{Name: v.Name, UUID: v.UUID, Size: v.Size, Allocated: v.Allocated, Status: v.Status, Labels: v.Labels, HolderHost: v.User(),
		Packing: v.Packing, LostBlocks: v.Lost, Earlier: v.Earlier,
		SnapshotCount: v.SnapshotCount, Flattening: v.Flattening, Created: v.CreatedAt, Attributes: newAttributes(v.View)}
	if c.scope.holds(v.CloneOf) {
		out.CloneOf = v.CloneOf
	}
	if b := v.LastBackup; b != nil {
		out.LastBackup = &LastBackup{ID: b.ID, Time: b.Time, Failed: b.Failed, Verified: b.Verified, Damaged: b.Damage != ""}
		if !c.scope.confined() {
			out.LastBackup.Repository, out.LastBackup.Error = b.Repository, b.Error
		}
	}
	return out
}

func (c *caller) volumeReply(v views.Volume) *tagged[Volume] {
	return &tagged[Volume]{revisionTag(v.Revision), c.newVolume(v)}
}

// VolumePath names a volume in a URL.
type VolumePath struct {
	Volume string `path:"volume" doc:"A UUID, or a name with each slash encoded as %2F. A leading slash marks a name that looks like a UUID."`
}

// VolumeChange names the volume that a request changes.
type VolumeChange struct {
	VolumePath
	Conditional
}

// LabelFilter selects objects by their labels.
type LabelFilter struct {
	Labels []string `query:"label,explode" doc:"KEY or KEY=VALUE. An object must have all of the labels."`
}

// LabelChanges are the labels to change. Other labels stay as they are.
type LabelChanges struct {
	Labels       views.Labels `json:"labels,omitempty" doc:"The labels to set."`
	RemoveLabels []string     `json:"remove_labels,omitempty" doc:"The keys of the labels to remove."`
}

func (l LabelChanges) empty() bool { return len(l.Labels)+len(l.RemoveLabels) == 0 }

// check lets a request fail before the first of its steps has changed anything.
func (l LabelChanges) check() error {
	if err := fsm.CheckLabels(l.Labels); err != nil {
		return problem(admin.Invalid, "%s", strings.TrimSuffix(err.Error(), ": "+fsm.ErrInvalid.Error()))
	}
	return nil
}

// CreateVolumeRequest describes a new volume.
type CreateVolumeRequest struct {
	Name   string       `json:"name" doc:"Its directory must exist."`
	Size   uint64       `json:"size" doc:"A multiple of 512."`
	Labels views.Labels `json:"labels,omitempty"`
	Attributes
	Consent
}

// UpdateVolumeRequest has the properties of a volume to change.
type UpdateVolumeRequest struct {
	LabelChanges
	AttributeChanges
}

func isVolume(v views.Volume) bool { return !v.Directory && v.Link == "" }

// volume returns the volume in the scope that has a UUID or, failing that, a name.
func (c *caller) volume(ctx context.Context, given string) (views.Volume, error) {
	if isUUID(given) {
		v, err := c.admin.VolumeByUUID(ctx, given)
		if err == nil && c.scope.holds(v.Name) || err != nil && !isNotFound(err) {
			return v, err
		}
		if c.scope.confined() { // a name without a slash is outside the scope
			return views.Volume{}, notFound("volume", given)
		}
	}
	name, err := c.scope.name(given)
	if err != nil {
		return views.Volume{}, err
	}
	v, err := c.admin.Volume(ctx, name)
	if err == nil && !(isVolume(v) && c.scope.holds(name)) {
		err = notFound("volume", given)
	}
	return v, missing(err, "volume", given)
}

// volumeToChange returns a volume, and the context in which to change it.
func (c *caller) volumeToChange(ctx context.Context, in VolumeChange) (context.Context, views.Volume, error) {
	v, err := c.volume(ctx, in.Volume)
	if err != nil {
		return nil, v, err
	}
	ctx, err = in.on(ctx, v)
	return ctx, v, err
}

func (c *caller) listVolumes(ctx context.Context, in *struct {
	Subtree
	LabelFilter
	Paging
}) (*reply[Page[Volume]], error) {
	found, next, err := c.entries(ctx, in.Subtree, in.Paging, in.Labels, isVolume)
	return newPage(views.Map(found, c.newVolume), next), err
}

func (c *caller) getVolume(ctx context.Context, in *struct{ VolumePath }) (*tagged[Volume], error) {
	v, err := c.volume(ctx, in.Volume)
	return c.volumeReply(v), err
}

func (c *caller) createVolume(ctx context.Context, in *body[CreateVolumeRequest]) (*created[Volume], error) {
	name, err := c.scope.newVolumeName(in.Body.Name)
	values, invalid := in.Body.values(c.scope)
	if err = cmp.Or(err, invalid); err != nil {
		return nil, err
	}
	v, err := c.admin.CreateVolume(ctx, name,
		admin.VolumeOptions{Size: in.Body.Size, Attributes: values, Labels: in.Body.Labels, AcceptWeaker: in.Body.AcceptWeaker})
	return c.volumeReply(v).at("volumes", v.UUID), err
}

func (c *caller) updateVolume(ctx context.Context, in *struct {
	VolumeChange
	Body UpdateVolumeRequest
}) (*tagged[Volume], error) {
	first, v, err := c.volumeToChange(ctx, in.VolumeChange)
	values, invalid := in.Body.values(c.scope)
	if err = cmp.Or(err, invalid, in.Body.check()); err == nil && len(values) > 0 {
		v, err = c.admin.SetAttributes(first, v.Name, in.Body.options(values))
	}
	if err != nil || in.Body.empty() {
		return c.volumeReply(v), err
	}
	if err := checkUnambiguous(v); err != nil {
		return nil, err
	}
	labeled, err := c.admin.SetLabels(in.next(ctx, v), "/"+v.Name, admin.LabelChange{Set: in.Body.Labels, Remove: in.Body.RemoveLabels})
	if err != nil {
		return nil, err
	}
	return c.volumeReply(*labeled.Volume), nil
}

// checkUnambiguous refuses a volume that an operation which also accepts snapshots could mistake
// for one. Only mounts can create such names.
func checkUnambiguous(v views.Volume) error {
	if isSnapshotName(v.Name) {
		return problem(admin.Refused, "the name %q looks like that of a snapshot; rename the volume first", v.Name)
	}
	return nil
}

func (c *caller) deleteVolume(ctx context.Context, in *struct {
	VolumeChange
	ClaimClearing
	Force         bool `query:"force" doc:"Delete the volume even if it is in use, is attached to a host, or has protected snapshots."`
	Defer         bool `query:"defer" doc:"Delete the volume even if it has clones. The data that they need is deleted with the last of them."`
	KeepSnapshots bool `query:"keep_snapshots" doc:"Like defer, but its snapshots remain available by their UUIDs."`
}) (*struct{}, error) {
	ctx, v, err := c.volumeToChange(ctx, in.VolumeChange)
	if err != nil {
		return nil, err
	}
	if !in.Force {
		if err := c.checkDetached(ctx, v); err != nil {
			return nil, err
		}
	}
	return nil, c.admin.RemoveVolume(in.clearing(ctx), &admin.RemoveVolumePlan{Volume: v, Force: in.Force, Defer: in.Defer, KeepSnapshots: in.KeepSnapshots})
}

func (c *caller) checkDetached(ctx context.Context, v views.Volume) error {
	plan, err := c.admin.PlanRemoveVolume(ctx, v.Name)
	if err == nil && plan.Volume.UUID == v.UUID && len(plan.Attached) > 0 {
		return problem(inUse, "volume %q is attached to %s; detach it first, or set force=true", v.Name, plan.AttachedHosts())
	}
	if isNotFound(err) || admin.CodeOf(err) == admin.Changed { // the deletion reports what has become of the volume
		return nil
	}
	return err
}

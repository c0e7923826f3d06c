package api

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/meta/fsm"
)

// Snapshot is a read-only state of a volume.
type Snapshot struct {
	UUID          string       `json:"uuid"`
	Volume        string       `json:"volume"`
	VolumeDeleted bool         `json:"volume_deleted,omitempty" doc:"It has outlived its volume, so only its UUID identifies it."`
	Name          string       `json:"name,omitempty"`
	Description   string       `json:"description,omitempty"`
	Size          uint64       `json:"size" doc:"The size of the volume when the snapshot was taken."`
	Protected     bool         `json:"protected" doc:"It cannot be deleted."`
	Current       bool         `json:"current" doc:"The current data of the volume began as this snapshot."`
	Labels        views.Labels `json:"labels,omitempty"`
	Clones        []string     `json:"clones,omitempty" doc:"The volumes that read from it, except those outside the directory of a confined token."`
	Created       time.Time    `json:"created,omitzero"`
}

func (c *caller) newSnapshot(s views.Snapshot) Snapshot {
	if s.Kept {
		s.Volume = strings.TrimSuffix(s.Volume, fsm.DeletedSuffix)
	}
	return Snapshot{s.UUID, s.Volume, s.Kept, s.Name, s.Description, s.Size, s.Protected, s.Current, s.Labels, c.scope.filter(s.Clones), s.CreatedAt}
}

func (c *caller) snapshotReply(s views.Snapshot) *tagged[Snapshot] {
	return &tagged[Snapshot]{revisionTag(s.Revision), c.newSnapshot(s)}
}

// SnapshotPath names a snapshot in a URL.
type SnapshotPath struct {
	Snapshot string `path:"snapshot" doc:"A UUID, or VOLUME@NAME with each slash encoded as %2F."`
}

// SnapshotSettings describe new snapshots.
type SnapshotSettings struct {
	Name        string       `json:"name,omitempty" doc:"It must be unique among the snapshots of the volume."`
	Description string       `json:"description,omitempty"`
	Protected   bool         `json:"protected,omitempty" doc:"Protect it against deletion."`
	Labels      views.Labels `json:"labels,omitempty"`
}

func (s SnapshotSettings) options() (admin.SnapshotOptions, error) {
	return admin.SnapshotOptions{Name: s.Name, Description: s.Description, Protected: s.Protected, Labels: s.Labels}, checkNoGroup(s.Labels, nil)
}

// CreateSnapshotRequest describes a new snapshot.
type CreateSnapshotRequest struct {
	Volume string `json:"volume" doc:"A name or UUID."`
	SnapshotSettings
}

// UpdateSnapshotRequest has the properties of a snapshot to change.
type UpdateSnapshotRequest struct {
	Protected *bool `json:"protected,omitempty"`
	LabelChanges
}

func isSnapshotName(name string) bool {
	return strings.LastIndexByte(name, '@') > strings.LastIndexByte(name, '/')
}

// snapshot returns the snapshot in the scope that has a UUID, or a name as VOLUME@NAME.
func (c *caller) snapshot(ctx context.Context, given string) (views.Snapshot, error) {
	name := given
	if !isUUID(given) {
		if !isSnapshotName(given) {
			return views.Snapshot{}, problem(admin.Invalid, "invalid snapshot %.100q: use VOLUME@NAME or a UUID", given)
		}
		at := strings.LastIndexByte(given, '@')
		v, err := c.volume(ctx, given[:at])
		if err != nil {
			return views.Snapshot{}, err
		}
		name = v.Name + given[at:]
	}
	s, err := c.admin.Snapshot(ctx, name)
	if err == nil && !c.scope.holds(s.Volume) {
		return views.Snapshot{}, notFound("snapshot", given)
	}
	return s, missing(err, "snapshot", given)
}

// source returns the volume or the snapshot that a request names in any way, and its usual name. A
// snapshot that is given by UUID keeps that UUID, because its name can be reused.
func (c *caller) source(ctx context.Context, given string) (source, name string, _ error) {
	if !isSnapshotName(given) {
		v, err := c.volume(ctx, given)
		if !isUUID(given) || !isNotFound(err) {
			return v.Name, v.Name, err
		}
	}
	s, err := c.snapshot(ctx, given)
	if isUUID(given[strings.LastIndexByte(given, '@')+1:]) {
		return s.Volume + "@" + s.UUID, s.At(), err
	}
	return s.At(), s.At(), err
}

// snapshotPosition matches the positions that admin.SnapshotPage returns. It also accepts the names
// of snapshots, which a confined token could use to probe for them.
var snapshotPosition = regexp.MustCompile(`^(.*)@\d+/\d+$`)

func (c *caller) listSnapshots(ctx context.Context, in *struct {
	Volume    string `query:"volume" doc:"Only the snapshots of this volume, by name or UUID."`
	Directory string `query:"directory" doc:"Only the snapshots of the volumes below this directory."`
	LabelFilter
	Paging
}) (*reply[Page[Snapshot]], error) {
	listed, err := c.scope.directory(in.Directory)
	if err == nil && in.Volume != "" {
		var v views.Volume
		if v, err = c.volume(ctx, in.Volume); err == nil && !scope(listed).contains(v.Name) {
			return newPage[Snapshot](nil, ""), nil
		}
		listed = v.Name
	}
	after, invalid := in.position()
	if m := snapshotPosition.FindStringSubmatch(after); after != "" && (m == nil || m[1] != "" && !scope(listed).contains(m[1])) {
		invalid = errCursor
	}
	if err = cmp.Or(err, invalid); err != nil {
		return nil, err
	}
	page, err := c.snapshots(ctx, listed, admin.Filter{Labels: in.Labels, Limit: in.Limit, After: after})
	return newPage(views.Map(page.Items, c.newSnapshot), page.Next), err
}

// snapshots lists the snapshots of a volume or directory that the scope has checked.
func (c *caller) snapshots(ctx context.Context, name string, f admin.Filter) (admin.Page[views.Snapshot], error) {
	page, err := c.admin.SnapshotPage(ctx, name, f)
	page.Items = slices.DeleteFunc(page.Items, func(s views.Snapshot) bool { return !c.scope.holds(s.Volume) })
	return page, missing(err, "directory", name)
}

func (c *caller) getSnapshot(ctx context.Context, in *struct{ SnapshotPath }) (*tagged[Snapshot], error) {
	s, err := c.snapshot(ctx, in.Snapshot)
	return c.snapshotReply(s), err
}

func (c *caller) createSnapshot(ctx context.Context, in *body[CreateSnapshotRequest]) (*created[Snapshot], error) {
	v, err := c.volume(ctx, in.Body.Volume)
	options, invalid := in.Body.options()
	if err = cmp.Or(err, invalid); err != nil {
		return nil, err
	}
	taken, err := c.admin.TakeSnapshots(admin.IfSame(ctx, v), []string{v.Name}, options)
	if err != nil {
		return nil, err
	}
	return c.snapshotReply(taken[0]).at("snapshots", taken[0].UUID), nil
}

func (c *caller) updateSnapshot(ctx context.Context, in *struct {
	SnapshotPath
	Conditional
	ExpiryConsent
	Body UpdateSnapshotRequest
}) (*tagged[Snapshot], error) {
	s, err := c.snapshot(ctx, in.Snapshot)
	first, changed := in.onSnapshot(ctx, s)
	err = cmp.Or(err, changed, in.Body.check(), checkNoGroup(in.Body.Labels, in.Body.RemoveLabels))
	if err == nil && in.Body.Protected != nil && !*in.Body.Protected {
		err = in.ExpiryConsent.check(func() (*admin.ExpiryPlan, error) { return c.admin.PlanUnprotect(ctx, s.UUID) })
	}
	if err == nil && in.Body.Protected != nil {
		s, err = c.admin.ProtectSnapshot(first, s.UUID, *in.Body.Protected)
	}
	if err != nil || in.Body.empty() {
		return c.snapshotReply(s), err
	}
	second, _ := in.after(s.Revision).onSnapshot(ctx, s) // it holds by construction
	labeled, err := c.admin.SetLabels(second, s.UUID, admin.LabelChange{Set: in.Body.Labels, Remove: in.Body.RemoveLabels})
	if err != nil || labeled.Snapshot == nil {
		return nil, cmp.Or[error](err, notFound("snapshot", in.Snapshot))
	}
	return c.snapshotReply(*labeled.Snapshot), nil
}

// Deferral allows the deletion of snapshots that have clones.
type Deferral struct {
	Defer bool `query:"defer" doc:"Delete a snapshot even if it has clones. The data that they need is deleted with the last of them."`
}

func (c *caller) deleteSnapshot(ctx context.Context, in *struct {
	SnapshotPath
	Conditional
	Deferral
}) (*struct{}, error) {
	s, err := c.snapshot(ctx, in.Snapshot)
	ctx, changed := in.onSnapshot(ctx, s)
	if err = cmp.Or(err, changed); err != nil {
		return nil, err
	}
	return nil, c.admin.DeleteSnapshots(ctx, &admin.DeleteSnapshotsPlan{Snapshots: []views.Snapshot{s}, Defer: in.Defer})
}

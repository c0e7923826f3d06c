package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/admin/views"
)

// SnapshotGroup is a set of snapshots that were taken at one moment.
type SnapshotGroup struct {
	UUID          string     `json:"uuid"`
	SnapshotCount int        `json:"snapshot_count"`
	Snapshots     []Snapshot `json:"snapshots" doc:"The members that still exist."`
}

// GroupPath names a snapshot group in a URL.
type GroupPath struct {
	Group string `path:"group" doc:"A UUID."`
}

// CreateSnapshotGroupRequest describes a new group. Its settings apply to each snapshot.
type CreateSnapshotGroupRequest struct {
	Volumes []string `json:"volumes" minItems:"1" maxItems:"64" doc:"Names or UUIDs."`
	SnapshotSettings
}

// checkNoGroup keeps requests from changing the members of a group.
func checkNoGroup(set views.Labels, remove []string) error {
	if _, sets := set[admin.GroupLabel]; sets || slices.Contains(remove, admin.GroupLabel) {
		return problem(admin.Invalid, "the label %s is reserved for snapshot groups", admin.GroupLabel)
	}
	return nil
}

func (c *caller) newGroup(members []views.Snapshot) SnapshotGroup {
	return SnapshotGroup{members[0].Labels[admin.GroupLabel], len(members), views.Map(members, c.newSnapshot)}
}

// members returns the snapshots of a group that are in the scope.
func (c *caller) members(ctx context.Context, group string) ([]views.Snapshot, error) {
	page, err := c.snapshots(ctx, string(c.scope), admin.Filter{Labels: []string{admin.GroupLabel + "=" + strings.ToLower(group)}})
	if err == nil && len(page.Items) == 0 {
		err = notFound("snapshot group", group)
	}
	return page.Items, err
}

func (c *caller) listGroups(ctx context.Context, in *struct{ Paging }) (*reply[Page[SnapshotGroup]], error) {
	page, err := c.snapshots(ctx, string(c.scope), admin.Filter{Labels: []string{admin.GroupLabel}})
	if err != nil {
		return nil, err
	}
	groups := map[string][]views.Snapshot{}
	for _, s := range page.Items {
		groups[s.Labels[admin.GroupLabel]] = append(groups[s.Labels[admin.GroupLabel]], s)
	}
	return pageOf(views.Map(slices.Collect(maps.Values(groups)), c.newGroup), in.Paging, func(g SnapshotGroup) string { return g.UUID })
}

func (c *caller) getGroup(ctx context.Context, in *struct{ GroupPath }) (*reply[SnapshotGroup], error) {
	members, err := c.members(ctx, in.Group)
	if err != nil {
		return nil, err
	}
	return &reply[SnapshotGroup]{c.newGroup(members)}, nil
}

func (c *caller) createGroup(ctx context.Context, in *body[CreateSnapshotGroupRequest]) (*located[SnapshotGroup], error) {
	options, err := in.Body.options()
	var names []string
	for _, given := range in.Body.Volumes {
		v, failure := c.volume(ctx, given)
		if err = cmp.Or(err, failure); err != nil {
			return nil, err
		}
		names = append(names, v.Name)
	}
	options.Labels = views.Labels{admin.GroupLabel: admin.NewUUID(ctx, "group").String()}
	maps.Copy(options.Labels, in.Body.Labels)
	members, err := c.admin.TakeSnapshots(ctx, names, options)
	if err != nil {
		return nil, err
	}
	return &located[SnapshotGroup]{location("snapshot-groups", options.Labels[admin.GroupLabel]), c.newGroup(members)}, nil
}

func (c *caller) deleteGroup(ctx context.Context, in *struct {
	GroupPath
	Deferral
}) (*struct{}, error) {
	members, err := c.members(ctx, in.Group)
	if err != nil {
		return nil, err
	}
	for _, s := range members { // so that a refusal leaves the group whole
		switch {
		case s.Protected:
			return nil, problem(admin.Refused, "snapshot %q is protected; no snapshots were deleted", s.At())
		case len(s.Clones) > 0 && !in.Defer:
			return nil, problem(inUse, "snapshot %q has clones; no snapshots were deleted", s.At())
		}
	}
	return nil, c.admin.DeleteSnapshots(ctx, &admin.DeleteSnapshotsPlan{Snapshots: members, Defer: in.Defer})
}

package api

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
)

// TrashEntry is a deleted volume or file, or the state of a volume before a rollback.
type TrashEntry struct {
	ID            string    `json:"id"`
	Name          string    `json:"name" doc:"The name that it had."`
	UUID          string    `json:"uuid" doc:"The UUID of the volume."`
	Reason        string    `json:"reason" doc:"deleted, replaced (by a rename) or rolled-back."`
	Size          uint64    `json:"size"`
	Allocated     uint64    `json:"allocated" doc:"The size of its chunks, which it may share with snapshots and clones."`
	SnapshotCount uint32    `json:"snapshot_count"`
	InPlace       bool      `json:"in_place,omitempty" doc:"The volume still has the name, so its rollback can be undone."`
	Deleted       time.Time `json:"deleted,omitzero"`
	Expires       time.Time `json:"expires,omitzero" doc:"It is purged earlier if the cluster is low on space."`
}

func newTrashEntry(e views.TrashEntry) TrashEntry {
	return TrashEntry{e.ID, e.Name, e.UUID, e.Reason, e.Size, e.Allocated, e.Snapshots, e.InPlace, e.DeletedAt, e.ExpiresAt}
}

// TrashPath names an entry of the trash in a URL.
type TrashPath struct {
	Entry string `path:"entry" doc:"An ID."`
}

// RestoreTrashRequest says where an entry of the trash goes.
type RestoreTrashRequest struct {
	Name    string `json:"name,omitempty" doc:"The default is the name that it had. The directory of another name must exist."`
	NewUUID bool   `json:"new_uuid,omitempty" doc:"Give the volume another UUID if a newer volume has its own."`
	InPlace bool   `json:"in_place,omitempty" doc:"Undo the rollback. The present state of the volume goes to the trash, until its space is needed."`
}

// ownsEntry goes by the directory that still exists. The name can lead through a deleted one, whose
// path may belong to another tenant by now.
func (s scope) ownsEntry(e views.TrashEntry) bool { return s.contains(e.Directory) }

func (c *caller) trashEntry(ctx context.Context, id string) (views.TrashEntry, error) {
	e, err := c.admin.TrashEntry(ctx, id)
	if err == nil && !c.scope.ownsEntry(e) {
		err = notFound("trash entry", id)
	}
	return e, missing(err, "trash entry", id)
}

func (c *caller) listTrash(ctx context.Context, in *struct {
	Directory string `query:"directory" doc:"List only what was in this directory or below it. It may have been deleted."`
	Paging
}) (*reply[Page[TrashEntry]], error) {
	directory, err := c.scope.directory(in.Directory)
	if err != nil {
		return nil, err
	}
	all, err := c.admin.ListTrash(ctx, directory)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(e views.TrashEntry) bool { return !c.scope.ownsEntry(e) })
	return pageOf(views.Map(all, newTrashEntry), in.Paging, func(e TrashEntry) string { return fmt.Sprintf("%26s", e.ID) })
}

func (c *caller) getTrashEntry(ctx context.Context, in *struct{ TrashPath }) (*reply[TrashEntry], error) {
	e, err := c.trashEntry(ctx, in.Entry)
	return &reply[TrashEntry]{newTrashEntry(e)}, err
}

func (c *caller) restoreTrashEntry(ctx context.Context, in *struct {
	TrashPath
	Body RestoreTrashRequest
}) (*tagged[Volume], error) {
	e, err := c.trashEntry(ctx, in.Entry)
	if err != nil {
		return nil, err
	}
	if in.Body.InPlace && (!e.InPlace || in.Body.Name != "") {
		return nil, problem(admin.Invalid, "in_place requires an entry that has in_place set, and takes no name")
	}
	e.InPlace = in.Body.InPlace
	plan := &admin.RestoreTrashPlan{Entries: []views.TrashEntry{e}, NewUUID: in.Body.NewUUID}
	if in.Body.Name != "" {
		if plan.To, err = c.scope.newVolumeName(in.Body.Name); err != nil {
			return nil, err
		}
	}
	restored, err := c.admin.RestoreTrash(ctx, plan)
	if err != nil {
		return nil, missing(err, "trash entry", in.Entry)
	}
	return c.volumeReply(restored[0].Volume), nil
}

func (c *caller) purgeTrashEntry(ctx context.Context, in *struct{ TrashPath }) (*struct{}, error) {
	e, err := c.trashEntry(ctx, in.Entry)
	if err != nil {
		return nil, err
	}
	return nil, c.admin.PurgeTrash(ctx, &admin.PurgeTrashPlan{Entries: []views.TrashEntry{e}})
}

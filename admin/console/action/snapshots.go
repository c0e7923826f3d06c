package action

import (
	"context"

	"pstorage/admin"
	"pstorage/admin/views"
)

func keep(name, label, example string) Field {
	return Field{Name: name, Label: label, Flag: name + "=", Kind: Number, Example: example, Optional: true}
}

var snapshotActions = []*Action{
	{ID: "snapshot", run: takeSnapshot, Title: "Create a snapshot of {volume}", Button: "Create",
		Words: words("snapshot create"), Next: snapshotsPage,
		About: "A snapshot preserves the volume's current data. If the volume is in use, writes pause briefly.",
		Fields: []Field{volume, {Name: "name", Label: "Name", Flag: "--name", Example: "before-upgrade", Optional: true},
			{Name: "description", Label: "Description", Flag: "--description", Optional: true},
			{Name: "protected", Label: "Protect from deletion", Flag: "--protected", Kind: Check, Optional: true}, labelsField}},
	{ID: "schedule", run: scheduleSnapshots, Title: "Schedule snapshots of {volume}", Button: "Save schedule",
		Words: words("snapshot schedule"), Next: snapshotsPage, Otherwise: "none",
		About: "Snapshots are created automatically, and the oldest are deleted. Clear all fields to disable the schedule.",
		Fields: []Field{volume, keep("hourly", "Hourly snapshots to keep", "24"),
			keep("daily", "Daily snapshots to keep", "7"), keep("weekly", "Weekly snapshots to keep", "4")}},
	{ID: "switch", run: rollBack, prepare: prepareRollback, commands: rollbackCommands, Title: "Roll back to {snapshot}", Button: "Roll back",
		Words: words("snapshot rollback"), Next: snapshotsPage, Destroys: true,
		Fields: []Field{snapshot, claimClearing, prepared("plan"), prepared("target"), prepared("lun")},
		About:  "The volume immediately reverts to the contents of the snapshot. All snapshots are kept. Shut down its guest, or unmount it, first."},
	{ID: "export", run: exportSnapshot, Title: "Export {snapshot}", Button: "Download",
		Words: words("export"), Next: snapshotsPage, Download: "{snapshot}.export",
		About: "The download is a sparse, checksummed backup. Use the import command to restore it to any cluster.",
		Fields: []Field{snapshot, {Name: "since", Label: "Base snapshot", Flag: "--since",
			Hint: "Name an older snapshot for an incremental export. Leave empty for a full export.", Optional: true}}},
	{ID: "growth", run: measureSnapshots, Title: "Calculate snapshot usage of {volume}", Button: "Calculate",
		Words: words("snapshot usage"), Next: snapshotsPage, Fields: []Field{volume}, Report: true,
		About: "A block-level scan reports the data written between snapshots and the space that each snapshot uses."},
	{ID: "protect", run: protectSnapshot, Title: "Protect {snapshot}", Button: "Protect",
		Words: words("snapshot protect"), Next: snapshotsPage, Fields: []Field{snapshot},
		About: "Neither a protected snapshot nor its volume can be deleted."},
	{ID: "unprotect", run: protectSnapshot, Title: "Unprotect {snapshot}", Button: "Unprotect",
		Words: words("snapshot unprotect"), Next: snapshotsPage, Fields: []Field{snapshot},
		About: "The snapshot can then be deleted, either manually or by its schedule."},
	{ID: "delete-snapshot", run: deleteSnapshot, Title: "Delete {snapshot}", Button: "Delete",
		Words: words("snapshot delete"), Next: snapshotsPage, Fields: []Field{snapshot, deferral}, Destroys: true,
		About: "The volume and its other snapshots are not affected. Space is reclaimed in the background."},
}

func takeSnapshot(ctx context.Context, t *task) error {
	labels, err := t.labels()
	if err != nil {
		return err
	}
	options := admin.SnapshotOptions{Name: t.text("name"), Description: t.text("description"), Protected: t.text("protected") != "", Labels: labels}
	taken, err := t.admin.TakeSnapshots(ctx, []string{t.text("volume")}, options)
	for _, s := range taken {
		text := s.At()
		if s.Name != "" {
			text += ", " + s.UUID
		}
		t.say("created %s", text)
	}
	return err
}

func scheduleSnapshots(ctx context.Context, t *task) error {
	var s views.Schedule
	for period, count := range map[string]*uint32{"hourly": &s.Hourly, "daily": &s.Daily, "weekly": &s.Weekly} {
		n, err := t.number(period, 16)
		if err != nil {
			return err
		}
		*count = uint32(n)
	}
	plan, err := t.admin.PlanSnapshotSchedule(ctx, &s, t.text("volume"))
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	v, err := t.admin.ScheduleSnapshots(ctx, t.text("volume"), &s)
	return t.result(err, "snapshots of %s: %s", v.Name, v.Schedule)
}

func exportSnapshot(ctx context.Context, t *task) error {
	return t.admin.Export(ctx, t.text("snapshot"), download{t.dialog, t.Download}, admin.BackupOptions{Since: t.text("since")})
}

func measureSnapshots(ctx context.Context, t *task) error {
	usage, err := t.admin.SnapshotUsage(ctx, t.text("volume"))
	t.dialog.change(func(s *State) { s.Snapshots = usage })
	return err
}

// protectSnapshot protects or unprotects.
func protectSnapshot(ctx context.Context, t *task) error {
	if t.Action.ID == "unprotect" {
		plan, err := t.admin.PlanUnprotect(ctx, t.text("snapshot"))
		if err := t.confirm(ctx, plan, err); err != nil {
			return err
		}
	}
	s, err := t.admin.ProtectSnapshot(ctx, t.text("snapshot"), t.Action.ID == "protect")
	return t.result(err, "%sed %s", t.Action.ID, s.At())
}

func deleteSnapshot(ctx context.Context, t *task) error {
	planDeletion := t.admin.PlanDeleteSnapshots
	if t.text(deferral.Name) != "" {
		planDeletion = t.admin.PlanDeferredDeleteSnapshots
	}
	plan, err := planDeletion(ctx, t.text("snapshot"))
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	return t.result(t.admin.DeleteSnapshots(ctx, plan), "deleted %s", plan.Names())
}

package action

import (
	"context"
	"strings"

	"pstorage/admin"
	"pstorage/admin/size"
)

var volumeActions = []*Action{
	{ID: "create", run: createVolume, Title: "Create a volume", Button: "Create",
		Words: words("create"), Next: "/volume?name={name}&tab=connect",
		About:  "A volume is a virtual disk. You can enlarge it later, while it is in use.",
		Fields: append([]Field{{Name: "name", Label: "Name", Example: "db"}, sizeField}, placement...)},
	{ID: "mkdir", run: createDirectory, Title: "Make a folder", Button: "Make folder",
		Words: words("mkdir"), Next: "/volumes",
		About:  "Volumes that are called FOLDER/NAME inherit the folder's settings.",
		Fields: append([]Field{{Name: "name", Label: "Name", Example: "logs"}}, placement...)},
	{ID: "resize", run: resizeVolume, Title: "Enlarge {volume}", Button: "Enlarge",
		Words: words("resize"), Next: volumePage,
		About:  "The volume may be in use. It cannot be made smaller again.",
		Fields: []Field{volume, {Name: "size", Label: "New size", Flag: "-s", Example: "20G", Hint: "For example 512M, 10G or 1.5T."}}},
	{ID: "rename", run: renameVolume, Title: "Rename {volume}", Button: "Rename",
		Words: words("rename"), Next: "/volume?name={name}",
		About:  "Its snapshots, clones and NBD exports follow. Nobody may be using it.",
		Fields: []Field{volume, {Name: "name", Label: "New name", Hint: "FOLDER/NAME moves it into a folder."}}},
	{ID: "place", run: setAttributes, Title: "Move the data of {volume}", Button: "Apply",
		Words: words("set-attr -p"), Next: volumePage,
		About:  "The cluster moves and copies the data in the background, while the volume is in use. What you leave empty stays as it is.",
		Fields: append([]Field{volume}, placementFields(false)...)},
	{ID: "flatten", run: flattenVolume, Title: "Flatten {volume}", Button: "Flatten",
		Words: words("flatten"), Next: volumePage, Fields: []Field{volume},
		About: "Copies into the volume what it still reads from a snapshot, so that it does not need that any more."},
	{ID: "usage", run: measureVolume, Title: "Measure {volume}", Button: "Measure",
		Words: words("stat"), Next: volumePage, Fields: []Field{volume}, Report: true,
		About: "Counts the data block by block: what is the volume's own, what it shares with snapshots, and what all copies take."},
	{ID: "remove", run: removeVolume, Title: "Remove {volume}", Button: "Remove",
		Words: words("rm"), Next: "/volumes", Fields: []Field{volume}, Destroys: true,
		About: "The volume goes with all its data and snapshots. This cannot be undone."},
}

func createVolume(ctx context.Context, t *task) error {
	bytes, err := t.size()
	if err != nil {
		return err
	}
	v, err := t.admin.CreateVolume(ctx, t.text("name"), admin.VolumeOptions{Size: bytes, Attributes: t.attributes()})
	return t.result(err, "created %s, %s", v.Name, size.Format(v.Size))
}

func createDirectory(ctx context.Context, t *task) error {
	v, err := t.admin.CreateDirectory(ctx, t.text("name"), t.attributes())
	return t.result(err, "created %s/", v.Name)
}

func resizeVolume(ctx context.Context, t *task) error {
	bytes, err := t.size()
	if err != nil {
		return err
	}
	v, err := t.admin.ResizeVolume(ctx, t.text("volume"), bytes)
	return t.result(err, "%s is %s now", v.Name, size.Format(v.Size))
}

func renameVolume(ctx context.Context, t *task) error {
	from, to := t.text("volume"), t.text("name")
	return t.result(t.admin.RenameVolume(ctx, from, to), "%s is called %s now", from, to)
}

func setAttributes(ctx context.Context, t *task) error {
	values := t.attributes()
	if len(values) == 0 {
		return admin.Errorf(admin.Invalid, "nothing to change: fill in at least one field")
	}
	v, err := t.admin.SetAttributes(ctx, t.text("volume"), admin.AttributeOptions{Values: values})
	return t.result(err, "%s has %s", v.Name, strings.Join(v.Pairs(), " "))
}

func flattenVolume(ctx context.Context, t *task) error {
	v, err := t.admin.Flatten(ctx, t.text("volume"), admin.FlattenOptions{Progress: func(p admin.FlattenProgress) {
		t.progress("%s: %d chunks, at most %d more", p.Volume, p.Chunks, p.Remaining)
	}})
	return t.result(err, "%s needs no other volume", v.Name)
}

func measureVolume(ctx context.Context, t *task) error {
	usage, err := t.admin.VolumeUsage(ctx, t.text("volume"))
	t.job.change(func(s *State) { s.Volumes = usage })
	return err
}

func removeVolume(ctx context.Context, t *task) error {
	plan, err := t.admin.PlanRemoveVolume(ctx, t.text("volume"))
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	return t.result(t.admin.RemoveVolume(ctx, plan), "removed %s", plan.Volume.Name)
}

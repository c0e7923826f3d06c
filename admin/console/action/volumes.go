package action

import (
	"context"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/size"
)

var deferral = Field{Name: "defer", Label: "Delete even if it has clones", Flag: "--defer", Kind: Check, Optional: true,
	Hint: "The data that clones need is kept until the last of them is deleted or flattened."}

var volumeActions = []*Action{
	{ID: "create", run: createVolume, Title: "Create a volume", Button: "Create",
		Words: words("create"), Next: "/volume?name={name}&tab=connect",
		About:  "A volume is a virtual disk. You can grow it later, even while it is in use.",
		Fields: append([]Field{{Name: "name", Label: "Name", Example: "db"}, sizeField, labelsField}, placement...)},
	{ID: "mkdir", run: createDirectory, Title: "Create a directory", Button: "Create",
		Words: words("mkdir"), Next: "/volumes",
		About:  "Volumes named DIRECTORY/NAME inherit the directory's attributes.",
		Fields: append([]Field{{Name: "name", Label: "Name", Example: "logs"}}, placement...)},
	{ID: "resize", run: resizeVolume, Title: "Resize {volume}", Button: "Resize",
		Words: words("resize"), Next: volumePage,
		About:  "A volume can grow while it is in use. It cannot shrink.",
		Fields: []Field{volume, {Name: "size", Label: "New size", Flag: "-s", Example: "20G", Hint: "For example, 512M, 10G, or 1.5T."}}},
	{ID: "rename", run: renameVolume, Title: "Rename {volume}", Button: "Rename",
		Words: words("rename"), Next: "/volume?name={name}",
		About:  "Snapshots, clones, and NBD exports follow the new name. The volume must not be in use.",
		Fields: []Field{volume, {Name: "name", Label: "New name", Hint: "Use DIRECTORY/NAME to move the volume to a directory."}, claimClearing}},
	{ID: "place", run: setAttributes, Title: "Change replicas, tier or encoding of {volume}", Button: "Apply",
		Words: words("set-attr -p"), Next: volumePage,
		About:  "Data is migrated in the background while the volume stays online. Empty fields are left unchanged.",
		Fields: slices.Concat([]Field{volume}, attributeFields(attr.Placement, false), attributeFields(attr.Packing, false))},
	{ID: "limit", run: setAttributes, Title: "Change limits, multi-attach or write cache of {volume}", Button: "Apply",
		Words: words("set-attr -p"), Next: volumePage,
		About:  "Changes take effect within seconds, even while the volume is in use. Empty fields are left unchanged.",
		Fields: append([]Field{volume}, attributeFields(attr.Serving, false)...)},
	{ID: "flatten", run: flattenVolume, Title: "Flatten {volume}", Button: "Flatten",
		Words: words("flatten"), Next: volumePage, Fields: []Field{volume},
		About: "Flattening copies all shared data into the volume, so that it no longer depends on its parent snapshot."},
	{ID: "recover-packed", run: recoverPacked, Title: "Recover packed data of {volume}", Button: "Recover",
		Words: words("recover-packed"), Next: volumePage, Fields: []Field{volume}, Destroys: true,
		About: "Lost blocks are replaced by their content at the time of packing. The volume must not be in use."},
	{ID: "usage", run: measureVolume, Title: "Calculate space usage of {volume}", Button: "Calculate",
		Words: words("stat"), Next: volumePage, Fields: []Field{volume}, Report: true,
		About: "A block-level scan reports unique data, data shared with snapshots, and the space used by all replicas."},
	{ID: "remove", run: removeVolume, Title: "Delete {volume}", Button: "Delete",
		Words: words("rm"), Next: "/volumes", Fields: []Field{volume, deferral, claimClearing}, Destroys: true,
		About: "The volume is deleted with all its data and snapshots. " + finalWithoutTrash},
}

func createVolume(ctx context.Context, t *task) error {
	bytes, err := t.size()
	if err != nil {
		return err
	}
	labels, err := t.labels()
	if err != nil {
		return err
	}
	v, err := t.admin.CreateVolume(ctx, t.text("name"), admin.VolumeOptions{Size: bytes, Attributes: t.attributes(), Labels: labels})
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
	return t.result(err, "resized %s to %s", v.Name, size.Format(v.Size))
}

func renameVolume(ctx context.Context, t *task) error {
	from, to := t.text("volume"), t.text("name")
	return t.result(t.admin.RenameVolume(t.clearingClaims(ctx), from, to), "renamed %s to %s", from, to)
}

func setAttributes(ctx context.Context, t *task) error {
	values := t.attributes()
	if len(values) == 0 {
		return admin.Errorf(admin.Invalid, "nothing to change; fill in at least one field")
	}
	v, err := t.admin.SetAttributes(ctx, t.text("volume"), admin.AttributeOptions{Values: values})
	return t.result(err, "%s has %s", v.Name, strings.Join(v.Pairs(), " "))
}

func recoverPacked(ctx context.Context, t *task) error {
	plan, err := t.admin.PlanPackRecovery(ctx, t.text("volume"))
	if err == nil && plan.Packs == 0 {
		return t.result(nil, "%s has no packed data to recover", plan.Volume.Name)
	}
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	v, err := plan.Start(ctx)
	return t.result(err, "started to recover the packed data of %s", v.Name)
}

func flattenVolume(ctx context.Context, t *task) error {
	started, err := t.admin.StartFlatten(ctx, t.text("volume"))
	return t.handOver(started.ID, err)
}

func measureVolume(ctx context.Context, t *task) error {
	usage, err := t.admin.VolumeUsage(ctx, t.text("volume"))
	t.dialog.change(func(s *State) { s.Volumes = usage })
	return err
}

func removeVolume(ctx context.Context, t *task) error {
	plan, err := t.admin.PlanRemoveVolume(ctx, t.text("volume"))
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	plan.Defer = t.text(deferral.Name) != ""
	return t.result(t.admin.RemoveVolume(t.clearingClaims(ctx), plan), "deleted %s", plan.Volume.Name)
}

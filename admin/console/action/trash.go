package action

import (
	"context"

	"pstorage/admin"
	"pstorage/admin/attr"
)

const (
	trashPage         = "/trash"
	finalWithoutTrash = "This cannot be undone unless the trash attribute is set and the cluster does not need the space."
)

var trashEntry = Field{Name: "entry", Kind: Given}

var trashActions = []*Action{
	{ID: "set-trash", run: setAttributes, Title: "Set the retention time of the trash", Button: "Apply",
		Words: words("set-attr -p"), Next: trashPage,
		About: "Deleted volumes can be restored for this long, unless the cluster needs their space. Existing entries keep their time.",
		Fields: append([]Field{{Name: "volume", Label: "Directory or volume", Default: "/", Hint: "Everything below a directory inherits the time."}},
			attributeFields([]attr.Attribute{attr.Trash}, false)...)},
	{ID: "restore-trash", run: restoreTrash, Title: "Restore {entry}", Button: "Restore",
		Words: words("trash restore"), Next: trashPage,
		About:  "The volume returns with its data, snapshots, and UUID. Restoring the state before a rollback under its own name undoes the rollback.",
		Fields: []Field{trashEntry, {Name: "name", Label: "New name", Flag: "--to", Optional: true, Hint: "Leave empty to use the name that it had."}}},
	{ID: "purge-trash", run: purgeTrash, Title: "Purge {entry}", Button: "Purge",
		Words: words("trash purge"), Next: trashPage, Fields: []Field{trashEntry}, Destroys: true,
		About: "The entry is deleted with its data and snapshots. This cannot be undone."},
}

func restoreTrash(ctx context.Context, t *task) error {
	plan, err := t.admin.PlanRestoreTrash(ctx, t.text("entry"), admin.RestoreTrashOptions{To: t.text("name")})
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	restored, err := t.admin.RestoreTrash(ctx, plan)
	for _, r := range restored {
		t.say("restored %s", r.Name)
	}
	return err
}

func purgeTrash(ctx context.Context, t *task) error {
	plan, err := t.admin.PlanPurgeTrash(ctx, t.text("entry"))
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	return t.result(t.admin.PurgeTrash(ctx, plan), "purged %s", t.text("entry"))
}

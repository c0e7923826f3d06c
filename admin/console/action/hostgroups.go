package action

import (
	"cmp"
	"context"
	"strings"

	"pstorage/admin"
)

var (
	groupName = Field{Name: "group", Kind: Given, Flag: "-g"}
	lunNumber = Field{Name: "lun", Kind: Given, Flag: "-l"}
	seenAt    = Field{Name: "revision", Kind: Given, Optional: true, Unlisted: true} // so that an outdated form undoes no other change
	lunGroups = Field{Name: "groups", Label: "Host groups", Flag: "--group", Hint: "Space-separated, each NAME or NAME:ro. Leave empty for all initiators.",
		Optional: true, List: true}
	groupFields = []Field{
		{Name: "initiators", Label: "Members", Flag: "-i", Hint: "Space-separated IQNs or NQNs.", List: true},
		{Name: "account", Label: "CHAP account", Flag: "-u", Hint: "Members must authenticate with this account.", Optional: true, Clears: true},
	}
)

var hostGroupActions = []*Action{
	{ID: "create-group", run: putHostGroup, Title: "Create a host group", Button: "Create",
		Words: words("iscsi group-create"), Next: chapPage, About: "A LUN can be limited to the initiators of some host groups.",
		Fields: append([]Field{{Name: "group", Label: "Name", Flag: "-g", Example: "esx"}}, groupFields...)},
	{ID: "edit-group", run: putHostGroup, Title: "Edit host group {group}", Button: "Save",
		Words: words("iscsi group-set"), Next: chapPage, Fields: append([]Field{groupName, seenAt}, groupFields...),
		About: "Removed members lose the group's LUNs at once, and so do sessions that have not authenticated with a new account."},
	{ID: "delete-group", run: deleteHostGroup, Title: "Delete host group {group}", Button: "Delete",
		Words: words("iscsi group-delete"), Next: chapPage, Fields: []Field{groupName, seenAt}, Destroys: true,
		About: "A host group cannot be deleted while a LUN uses it."},
	{ID: "mask-lun", run: setLUN, Title: "Change the host groups of LUN {lun} of {target}", Button: "Save",
		Words: words("iscsi lun-set"), Next: targetPage, About: "Initiators that lose the LUN get I/O errors at once.",
		Fields: []Field{target, lunNumber, seenAt,
			{Name: "groups", Label: "Host groups", Flag: "--group", Hint: "Space-separated, each NAME or NAME:ro. Otherwise, enter all or none.", List: true}}},
	{ID: "offline-lun", run: setLUN, Title: "Take LUN {lun} of {target} offline", Button: "Take offline",
		Words: words("iscsi lun-set --offline"), Next: targetPage, Fields: []Field{target, lunNumber, seenAt}, Destroys: true,
		About: "All initiators lose the LUN at once. An offline LUN can be rolled back while its target runs."},
	{ID: "online-lun", run: setLUN, Title: "Bring LUN {lun} of {target} online", Button: "Bring online",
		Words: words("iscsi lun-set --online"), Next: targetPage, Fields: []Field{target, lunNumber, seenAt},
		About: "The LUN is presented to the same initiators as before."},
	{ID: "unblock-lun", run: setLUN, Title: "Unblock LUN {lun} of {target}", Button: "Unblock",
		Words: words("iscsi lun-unblock"), Next: targetPage,
		About: "An initiator that knows an earlier disk by this number cannot see the LUN. Remove that disk and all of its paths on the initiator first. " +
			"Otherwise, it can write cached data of the old disk to this one.",
		Fields: []Field{target, lunNumber, seenAt, {Name: "initiators", Label: "Initiators", Flag: "-i", Hint: "Space-separated IQNs or NQNs.", List: true}}},
}

// seenRevision returns the revision that the form was opened for; 0: any.
func seenRevision(t *task) (uint64, error) {
	if t.text("revision") == "" {
		return 0, nil
	}
	return t.number("revision", 64)
}

func putHostGroup(ctx context.Context, t *task) error {
	revision, err := seenRevision(t)
	if err != nil {
		return err
	}
	put := t.admin.SetHostGroup
	if t.Action.ID == "create-group" {
		put = t.admin.CreateHostGroup
	}
	_, err = put(ctx, t.text("group"),
		admin.HostGroupOptions{Initiators: new(strings.Fields(t.text("initiators"))), Account: new(t.text("account")), Revision: revision})
	return t.result(err, "saved host group %s", t.text("group"))
}

func deleteHostGroup(ctx context.Context, t *task) error {
	revision, err := seenRevision(t)
	if err == nil {
		err = t.admin.DeleteHostGroup(ctx, t.text("group"), revision)
	}
	return t.result(err, "deleted host group %s", t.text("group"))
}

func setLUN(ctx context.Context, t *task) error {
	number, numberErr := t.number("lun", 32)
	revision, err := seenRevision(t)
	if err := cmp.Or(numberErr, err); err != nil {
		return err
	}
	options := admin.SetLUNOptions{Revision: revision}
	switch t.Action.ID {
	case "mask-lun":
		options.Groups = strings.Fields(t.text("groups"))
	case "unblock-lun":
		options.Unblock = strings.Fields(t.text("initiators"))
	default:
		options.Offline = new(t.Action.ID == "offline-lun")
	}
	_, err = t.admin.SetLUN(ctx, t.text("target"), uint32(number), options)
	return t.result(err, "updated LUN %d of %s", number, t.text("target"))
}

package action

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/admin/views"
)

var servingActions = []*Action{
	{ID: "nbd-export", run: exportNBD, Title: "Export {volume} over NBD", Button: "Export",
		Words: words("nbd export"), Next: connectPage,
		About: "Says under which name the volume is served, and to whom.",
		Fields: []Field{volume, {Name: "as", Label: "Name of the export", Flag: "--as", Hint: "Empty: that of the volume.", Optional: true},
			{Name: "to", Label: "Clients", Flag: "--to", Example: "10.0.0.0/24", Hint: "Addresses or ranges, apart by commas. Empty: everybody.", Optional: true},
			{Name: "readonly", Label: "Read-only", Flag: "--read-only", Kind: Check, Optional: true},
			{Name: "on", Label: "Hosts that serve it", Flag: "--on", Hint: "Apart by commas. Empty: all.", Optional: true, More: true},
			{Name: "address", Label: "Address of its own", Flag: "--address", Hint: "It moves with the export when a host fails.", Optional: true, More: true}}},
	{ID: "nbd-unexport", run: unexportNBD, Title: "Take back the export {export}", Button: "Take back",
		Words: words("nbd unexport"), Next: "/targets", Fields: []Field{{Name: "export", Kind: Given}},
		About: "The volume stays, and so do the connections that are there."},
	{ID: "create-target", run: createTarget, Title: "Create an iSCSI target", Button: "Create",
		Words: words("iscsi create"), Next: "/target?name={name}",
		About: "The target is registered on the host of this console, whose targetd serves it. For another host, run the command there.",
		Fields: []Field{{Name: "name", Label: "Name", Flag: "-n", Example: "vmware"},
			{Name: "address", Label: "Address", Flag: "-a", Example: "192.0.2.11", Hint: "IP or IP:PORT. Empty: the host's own in each front network.", Optional: true},
			{Name: "second", Label: "Address of a second path", Flag: "-a", Optional: true, More: true},
			{Name: "account", Label: "CHAP account", Flag: "-u", Hint: "Initiators have to prove it. Empty: none.", Optional: true, More: true},
			{Name: "initiator", Label: "Initiator that may log in", Flag: "-i", Hint: "Its IQN. Empty: all.", Optional: true, More: true}}},
	{ID: "add-lun", run: addLUN, Title: "Add a LUN to {target}", Button: "Add LUN",
		Words: words("iscsi lun-add"), Next: targetPage,
		About:  "The LUN gets a new volume of its own. The target may be running.",
		Fields: append([]Field{target, {Name: "lun", Label: "Number", Flag: "-l", Kind: Number, Default: "1"}, sizeField}, placement...)},
	{ID: "grow-lun", run: growLUN, Title: "Enlarge LUN {lun} of {target}", Button: "Enlarge",
		Words: words("iscsi lun-grow"), Next: targetPage, About: "Initiators are told, and rescan.",
		Fields: []Field{target, {Name: "lun", Kind: Given, Flag: "-l"}, {Name: "size", Label: "New size", Flag: "-s", Example: "200G"}}},
	{ID: "start-target", run: startTarget, Title: "Start {target}", Button: "Start",
		Words: words("iscsi start"), Next: targetPage, Fields: []Field{target},
		About: "A target is started from the host that it is registered on. If that is not the host of this console, run the command there."},
	{ID: "stop-target", run: stopTarget, Title: "Stop {target}", Button: "Stop",
		Words: words("iscsi stop"), Next: targetPage, Fields: []Field{target}, Destroys: true,
		About: "Refused while initiators are logged in. A target is stopped, and started again, from the host that it is registered on."},
	{ID: "move", run: moveResource, Title: "Move {resource}", Button: "Move",
		Words: words("shaman move-to"), Next: "/targets",
		About:  "It is prepared on the other host while it is still served. Clients notice a pause of less than a second.",
		Fields: []Field{{Name: "resource", Kind: Given}, {Name: "node", Label: "To host", Hint: "Empty: the best other one.", Optional: true}}},
	{ID: "retry", run: retryResource, Title: "Try {resource} again", Button: "Try again",
		Words: words("shaman cleanup-broken"), Next: "/targets", Fields: []Field{{Name: "resource", Kind: Given}},
		About: "A broken resource is not tried again by itself. Mend the cause first."},
	{ID: "drain", run: drainHost, Title: "Drain {host}", Button: "Drain",
		Words: words("shaman drain"), Next: "/host?name={host}", Fields: []Field{{Name: "host", Kind: Given}},
		About: "Moves all targets and exports to other hosts, for maintenance. Its chunk servers keep their data."},
	{ID: "undrain", run: undrainHost, Title: "Undrain {host}", Button: "Undrain",
		Words: words("shaman undrain"), Next: "/host?name={host}", Fields: []Field{{Name: "host", Kind: Given}},
		About: "The host may serve targets and exports again."},
}

func exportNBD(ctx context.Context, t *task) error {
	e, err := t.admin.ExportNBD(ctx, t.text("volume"), admin.NBDExportOptions{Name: t.text("as"), Address: t.text("address"),
		ReadOnly: t.text("readonly") != "", Hosts: strings.Split(t.text("on"), ","), Clients: strings.Split(t.text("to"), ",")})
	return t.result(err, "exported %s as %s", e.Of(), e.Name)
}

func unexportNBD(ctx context.Context, t *task) error {
	exposed, err := t.admin.UnexportNBD(ctx, t.text("export"))
	if err = t.result(err, "%s is not exported any more.", t.text("export")); exposed == "" {
		return err
	}
	return t.result(err, "No other export is of %s: everybody who can reach a server gets it by that name now, "+
		"unless targetd was started with --nbd-only-exports.", exposed)
}

func createTarget(ctx context.Context, t *task) error {
	portals := slices.DeleteFunc([]string{t.text("address"), t.text("second")}, func(address string) bool { return address == "" })
	options := admin.CreateTargetOptions{Portals: portals, Account: t.text("account"), Initiators: []string{t.text("initiator")}}
	created, err := t.admin.CreateTarget(ctx, t.text("name"), options)
	return t.result(err, "IQN: %s", created.IQN)
}

// lunAndSize parses the fields "lun" and "size".
func lunAndSize(t *task) (uint32, uint64, error) {
	number, numberErr := t.number("lun", 32)
	bytes, err := t.size()
	return uint32(number), bytes, cmp.Or(numberErr, err)
}

func addLUN(ctx context.Context, t *task) error {
	number, bytes, err := lunAndSize(t)
	if err == nil {
		_, err = t.admin.AddLUN(ctx, t.text("target"), number, admin.AddLUNOptions{Size: bytes, Attributes: t.attributes()})
	}
	return err
}

func growLUN(ctx context.Context, t *task) error {
	number, bytes, err := lunAndSize(t)
	if err == nil {
		_, err = t.admin.GrowLUN(ctx, t.text("target"), number, bytes)
	}
	return err
}

func targetWait(t *task) admin.TargetWait {
	return admin.TargetWait{Timeout: admin.DefaultTargetWait, Progress: func(iqn string) { t.progress("waiting for target %s", iqn) }}
}

func startTarget(ctx context.Context, t *task) error {
	_, err := t.admin.StartTarget(ctx, t.text("target"), targetWait(t))
	return err
}

func stopTarget(ctx context.Context, t *task) error {
	_, err := t.admin.StopTarget(ctx, t.text("target"), false, targetWait(t))
	if connected, ok := errors.AsType[*admin.ConnectedError](err); ok {
		for _, s := range connected.Target.Sessions {
			t.say("initiator %s is connected from %s", s.Initiator, s.Address)
		}
	}
	return err
}

func moveResource(ctx context.Context, t *task) error {
	ctx, cancel := context.WithTimeout(ctx, admin.DefaultMoveWait)
	defer cancel()
	r, err := t.admin.MoveResource(ctx, t.text("resource"), t.text("node"), false)
	return t.result(err, "%s is on host %s", r.Name, r.Node)
}

func retryResource(ctx context.Context, t *task) error {
	names, err := t.admin.RetryResources(ctx, t.text("resource"))
	for _, name := range names {
		t.say("%s is tried again", name)
	}
	return err
}

func drainHost(ctx context.Context, t *task) error {
	progress := func(n views.HANode) { t.progress("Resources left on the host: %d", n.Resources) }
	node, err := t.admin.Drain(ctx, admin.HANodeRef{Name: t.text("host")}, admin.DrainOptions{Wait: admin.DefaultDrainWait, Progress: progress})
	return t.result(err, "host %s is drained", node.Name)
}

func undrainHost(ctx context.Context, t *task) error {
	node, err := t.admin.Undrain(ctx, admin.HANodeRef{Name: t.text("host")})
	return t.result(err, "host %s accepts resources again", node.Name)
}

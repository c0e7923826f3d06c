package action

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"strings"

	"pstorage/admin"
)

const overNVMe = "NVMe/TCP"

var protocol = Field{Name: "protocol", Label: "Protocol", Kind: Choice, Choices: []string{"", overNVMe}, None: "iSCSI", Optional: true, Unlisted: true,
	Hint: "NVMe/TCP is a preview. It creates a subsystem, which has namespaces instead of LUNs."}

var servingActions = []*Action{
	{ID: "nbd-export", run: exportNBD, Title: "Export {volume} over NBD", Button: "Export",
		Words: words("nbd export"), Next: connectPage,
		About: "An export defines the name under which the volume is served and which clients can access it.",
		Fields: []Field{volume, {Name: "as", Label: "Export name", Flag: "--as", Hint: "Defaults to the volume name.", Optional: true},
			{Name: "to", Label: "Allowed clients", Flag: "--to", Example: "10.0.0.0/24",
				Hint: "Comma-separated addresses or subnets. Leave empty to allow all clients.", Optional: true},
			{Name: "readonly", Label: "Read-only", Flag: "--read-only", Kind: Check, Optional: true},
			{Name: "on", Label: "Hosts", Flag: "--on", Hint: "Comma-separated hosts that serve the export. Defaults to all hosts.", Optional: true, More: true},
			{Name: "address", Label: "Floating IP address", Flag: "--address", Hint: "The address fails over with the export.", Optional: true, More: true}}},
	{ID: "nbd-unexport", run: unexportNBD, Title: "Remove export {export}", Button: "Remove",
		Words: words("nbd unexport"), Next: "/targets", Fields: []Field{{Name: "export", Kind: Given}},
		About: "The volume and existing connections are not affected."},
	{ID: "nbd-unblock", run: unblockNBD, Title: "Unblock an NBD client", Button: "Unblock",
		Words: words("nbd unblock"), Next: "/targets",
		About: "After a rollback or a reused name, a host that lost its connection to the old data is refused. Stop its old guest first. " +
			"Otherwise, the guest corrupts the new data.",
		Fields: []Field{{Name: "export", Label: "Volume or export"}, {Name: "client", Label: "Client address", Example: "10.0.0.7"}}},
	{ID: "claims", run: listClaims, Title: "List the claims of clients", Button: "List",
		Words: words("claims list"), Next: "/targets", Report: true,
		About:  "A client whose claim is stale is refused, because it may still hold data from before a rollback or a reused name.",
		Fields: []Field{{Name: "name", Label: "Volume, export or TARGET/LUN", Hint: "Leave empty to list all claims.", Optional: true}}},
	{ID: "clear-claims", run: clearClaims, Title: "Clear the claims of a client", Button: "Clear",
		Words: words("claims clear"), Next: "/targets",
		About:  "Stop the client's old guest first, or remove its old device. Otherwise, it can corrupt the new data.",
		Fields: []Field{{Name: "name", Label: "Volume, export or TARGET/LUN"}, {Name: "client", Label: "Address or initiator name", Example: "10.0.0.7"}}},
	{ID: "create-target", run: createTarget, Title: "Create a target", Button: "Create",
		Words: words("iscsi create"), Next: "/target?name={name}",
		About: "The target is registered on this console's host and served by its targetd. To use another host, run the command there.",
		Fields: []Field{{Name: "name", Label: "Name", Flag: "-n", Example: "vmware"}, protocol,
			{Name: "address", Label: "Address", Flag: "-a", Example: "192.0.2.11",
				Hint: "IP or IP:PORT, which other targets can share. Defaults to the host's address in each front network.", Optional: true},
			{Name: "second", Label: "More addresses (multipath)", Flag: "-a",
				Hint: "Space-separated. For paths through several hosts, enter every address as IP@HOST.", List: true, Optional: true, More: true},
			{Name: "account", Label: "CHAP account", Flag: "-u",
				Hint: "Create the account on the Targets page first. Leave empty to disable CHAP.", Optional: true, More: true},
			{Name: "initiator", Label: "Allowed initiator", Flag: "-i",
				Hint: "Its IQN or NQN. Leave empty to allow all initiators.", Optional: true, More: true}}},
	{ID: "add-lun", run: addLUN, Title: "Add a LUN to {target}", Button: "Add LUN",
		Words: words("iscsi lun-add"), Next: targetPage,
		About:  "A new volume is created for the LUN. You can add a LUN while the target is running.",
		Fields: append([]Field{target, {Name: "lun", Label: "LUN number", Flag: "-l", Kind: Number, Default: "1"}, sizeField, lunGroups}, placement...)},
	{ID: "add-volume-lun", run: addVolumeLUN, Title: "Add an existing volume to {target}", Button: "Add LUN",
		Words: words("iscsi lun-add"), Next: targetPage,
		About: "The volume must not be in use. While it is a LUN, only this target serves it. It is kept when the LUN is removed.",
		Fields: []Field{target, {Name: "lun", Label: "LUN number", Flag: "-l", Kind: Number, Default: "1"},
			{Name: "existing", Label: "Volume", Flag: "--volume", Example: "vms/db"}, lunGroups,
			{Name: "readonly", Label: "Read-only", Flag: "--read-only", Kind: Check, Optional: true}}},
	{ID: "grow-lun", run: growLUN, Title: "Resize LUN {lun} of {target}", Button: "Resize",
		Words: words("iscsi lun-grow"), Next: targetPage, About: "A LUN can only grow. Connected initiators are notified of the new size.",
		Fields: []Field{target, {Name: "lun", Kind: Given, Flag: "-l"}, {Name: "size", Label: "New size", Flag: "-s", Example: "200G"}}},
	{ID: "start-target", run: startTarget, Title: "Start {target}", Button: "Start",
		Words: words("iscsi start"), Next: targetPage, Fields: []Field{target},
		About: "A target must be started from the host on which it is registered. If that is not this console's host, run the command there."},
	{ID: "stop-target", run: stopTarget, Title: "Stop {target}", Button: "Stop",
		Words: words("iscsi stop"), Next: targetPage, Fields: []Field{target}, Destroys: true,
		About: "All initiators must log out first. A target must be stopped from the host on which it is registered."},
	{ID: "move", run: moveResource, Title: "Move {resource}", Button: "Move",
		Words: words("shaman move-to"), Next: "/targets",
		About:  "The resource stays online while the destination host is prepared. Clients typically pause for less than a second.",
		Fields: []Field{{Name: "resource", Kind: Given}, {Name: "node", Label: "Destination host", Hint: "Leave empty to choose automatically.", Optional: true}}},
	{ID: "retry", run: retryResource, Title: "Retry {resource}", Button: "Retry",
		Words: words("shaman cleanup-broken"), Next: "/targets", Fields: []Field{{Name: "resource", Kind: Given}},
		About: "A broken resource is retried automatically, with pauses of up to a minute. This skips the pause."},
	{ID: "drain", run: drainHost, Title: "Drain {host}", Button: "Drain",
		Words: words("shaman drain"), Next: "/host?name={host}", Fields: []Field{{Name: "host", Kind: Given}},
		About: "All targets and exports are moved to other hosts. The host's chunk servers keep their data."},
	{ID: "undrain", run: undrainHost, Title: "Undrain {host}", Button: "Undrain",
		Words: words("shaman undrain"), Next: "/host?name={host}", Fields: []Field{{Name: "host", Kind: Given}},
		About: "The host can serve targets and exports again."},
}

func exportNBD(ctx context.Context, t *task) error {
	e, err := t.admin.ExportNBD(ctx, t.text("volume"), admin.NBDExportOptions{Name: t.text("as"), Address: t.text("address"),
		ReadOnly: t.text("readonly") != "", Hosts: strings.Split(t.text("on"), ","), Clients: strings.Split(t.text("to"), ",")})
	return t.result(err, "exported %s as %s", e.Of(), e.Name)
}

func unexportNBD(ctx context.Context, t *task) error {
	exposed, err := t.admin.UnexportNBD(ctx, t.text("export"))
	if err = t.result(err, "Removed export %s.", t.text("export")); exposed == "" {
		return err
	}
	return t.result(err, "Volume %s has no other exports, so any client that can reach a front end can now access it by name, "+
		"unless targetd was started with --nbd-only-exports.", exposed)
}

func unblockNBD(ctx context.Context, t *task) error {
	err := t.admin.UnblockNBDClient(ctx, t.text("export"), t.text("client"))
	return t.result(err, "%s can connect to %s again", t.text("client"), t.text("export"))
}

func createTarget(ctx context.Context, t *task) error {
	chosen := t.text(protocol.Name)
	if chosen != "" && chosen != overNVMe {
		return admin.Errorf(admin.Invalid, "invalid protocol %q: use %s, or leave it empty for iSCSI", chosen, overNVMe)
	}
	portals := strings.Fields(t.text("address") + " " + t.text("second"))
	options := admin.CreateTargetOptions{Portals: portals, Account: t.text("account"), Initiators: []string{t.text("initiator")}}
	created, err := t.admin.CreateTargetAs(ctx, chosen == overNVMe, t.text("name"), options)
	if created.IsSubsystem() { // a short name would lead to an iSCSI target
		t.dialog.change(func(s *State) { s.Next = "/target?name=" + url.QueryEscape(created.IQN) })
	}
	return t.result(err, "%s: %s", created.KindOfName(), created.IQN)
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
		_, err = t.admin.AddLUN(ctx, t.text("target"), number,
			admin.AddLUNOptions{Size: bytes, Groups: strings.Fields(t.text("groups")), Attributes: t.attributes()})
	}
	return err
}

func addVolumeLUN(ctx context.Context, t *task) error {
	number, err := t.number("lun", 32)
	if err == nil {
		_, err = t.admin.AddLUN(ctx, t.text("target"), uint32(number),
			admin.AddLUNOptions{Volume: t.text("existing"), Groups: strings.Fields(t.text("groups")), ReadOnly: t.text("readonly") != ""})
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
		t.say("retrying %s", name)
	}
	return err
}

func drainHost(ctx context.Context, t *task) error {
	node, err := t.admin.Drain(ctx, admin.HANodeRef{Name: t.text("host")}, admin.DrainOptions{})
	return t.handOver(admin.DrainTaskID(node.ID), err)
}

func undrainHost(ctx context.Context, t *task) error {
	node, err := t.admin.Undrain(ctx, admin.HANodeRef{Name: t.text("host")})
	return t.result(err, "host %s accepts resources again", node.Name)
}

package action

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
)

var catalog = slices.Concat(volumeActions, snapshotActions, servingActions, serverActions, accountActions)

// Pages that show the results.
const (
	volumePage    = "/volume?name={volume}"
	snapshotsPage = volumePage + "&tab=snapshots"
	connectPage   = volumePage + "&tab=connect"
	targetPage    = "/target?name={target}"
)

// Fields that several actions have.
var (
	volume   = Field{Name: "volume", Kind: Given}
	snapshot = Field{Name: "snapshot", Kind: Given}
	target   = Field{Name: "target", Kind: Given, Flag: "-t"}
	server   = Field{Name: "server", Kind: Given}
	size     = Field{Name: "size", Label: "Size", Flag: "-s", Default: "10G", Hint: "For example 512M, 10G or 1.5T. Only what is written takes space."}
	tiers    = []string{"", "0", "1", "2", "3"}

	placement = []Field{
		{Name: "replicas", Label: "Copies", Flag: "--replicas", Example: "3:2", Hint: "How many copies to keep, and how many writes need. Empty: as its folder has.", Optional: true, More: true},
		{Name: "domain", Label: "Failure domain", Flag: "--failure-domain", Kind: Choice, Choices: []string{"", "disk", "host", "rack", "row", "room"}, Hint: "What may hold only one of the copies.", Optional: true, More: true},
		{Name: "tier", Label: "Tier", Flag: "--tier", Kind: Choice, Choices: tiers, Hint: "The kind of disks, from 0 (slow) to 3.", Optional: true, More: true},
	}
	passwords = []Field{{Name: "password", Label: "Password", Kind: Secret, Hint: "At least 10 characters."}, {Name: "again", Label: "Password again", Kind: Secret}}
)

func words(line string) []string { return strings.Fields(line) }

var volumeActions = []*Action{
	{ID: "create", Title: "Create a volume", Button: "Create", Words: words("create"), Next: "/volume?name={name}&tab=connect",
		About:  "A volume is a virtual disk. You can enlarge it later, while it is in use.",
		Fields: append([]Field{{Name: "name", Label: "Name", Example: "db"}, size}, placement...)},
	{ID: "mkdir", Title: "Make a folder", Button: "Make folder", Words: words("mkdir"), Next: "/volumes",
		About:  "Volumes that are called FOLDER/NAME inherit the folder's settings.",
		Fields: append([]Field{{Name: "name", Label: "Name", Example: "logs"}}, placement...)},
	{ID: "resize", Title: "Enlarge {volume}", Button: "Enlarge", Words: words("resize"), Next: volumePage,
		About:  "The volume may be in use. It cannot be made smaller again.",
		Fields: []Field{volume, {Name: "size", Label: "New size", Flag: "-s", Example: "20G", Hint: "For example 512M, 10G or 1.5T."}}},
	{ID: "rename", Title: "Rename {volume}", Button: "Rename", Words: words("rename"), Next: "/volume?name={name}",
		About:  "Its snapshots, clones and NBD exports follow. Nobody may be using it.",
		Fields: []Field{volume, {Name: "name", Label: "New name", Hint: "FOLDER/NAME moves it into a folder."}}},
	{ID: "place", Title: "Move the data of {volume}", Button: "Apply", Words: words("set-attr -p"), Next: volumePage,
		About: "The cluster moves and copies the data in the background, while the volume is in use. What you leave empty stays as it is.",
		Fields: []Field{volume, {Name: "tier", Label: "Tier", Flag: "tier=", Kind: Choice, Choices: tiers, Hint: placement[2].Hint, Optional: true},
			{Name: "replicas", Label: "Copies", Flag: "replicas=", Example: "3:2", Hint: "How many copies to keep, and how many writes need.", Optional: true},
			{Name: "domain", Label: "Failure domain", Flag: "failure-domain=", Kind: Choice, Choices: placement[1].Choices, Hint: placement[1].Hint, Optional: true}}},
	{ID: "flatten", Title: "Flatten {volume}", Button: "Flatten", Words: words("flatten"), Next: volumePage, Fields: []Field{volume},
		About: "Copies into the volume what it still reads from a snapshot, so that it does not need that any more."},
	{ID: "usage", Title: "Measure {volume}", Button: "Measure", Words: words("stat"), Next: volumePage, Fields: []Field{volume}, Report: true,
		About: "Counts the data block by block: what is the volume's own, what it shares with snapshots, and what all copies take."},
	{ID: "remove", Title: "Remove {volume}", Button: "Remove", Words: words("rm"), Next: "/volumes", Fields: []Field{volume}, Destroys: true,
		About: "The volume goes with all its data and snapshots. This cannot be undone."},
}

func keep(name, label, example string) Field {
	return Field{Name: name, Label: label, Flag: name + "=", Kind: Number, Example: example, Optional: true}
}

var snapshotActions = []*Action{
	{ID: "snapshot", Title: "Take a snapshot of {volume}", Button: "Take snapshot", Words: words("snapshot create"), Next: snapshotsPage,
		About: "It keeps what the volume holds now. The volume may be in use: writes wait for some milliseconds.",
		Fields: []Field{volume, {Name: "name", Label: "Name", Flag: "--name", Example: "before-upgrade", Optional: true},
			{Name: "description", Label: "Description", Flag: "--description", Optional: true},
			{Name: "protected", Label: "Protect it from being deleted", Flag: "--protected", Kind: Check, Optional: true}}},
	{ID: "schedule", Title: "Schedule snapshots of {volume}", Button: "Save schedule", Words: words("snapshot schedule"), Next: snapshotsPage, Otherwise: "none",
		About:  "The cluster takes them by itself, and keeps the newest ones. Leave everything empty to end that.",
		Fields: []Field{volume, keep("hourly", "Hourly snapshots to keep", "24"), keep("daily", "Daily snapshots to keep", "7"), keep("weekly", "Weekly snapshots to keep", "4")}},
	{ID: "switch", Title: "Restore {snapshot}", Button: "Restore", Words: words("snapshot switch"), Next: snapshotsPage, Fields: []Field{snapshot}, Destroys: true,
		About: "Switches the volume to the snapshot, at once: it holds again what it held then. All snapshots stay. Nobody may be using the volume, so shut its guest down first."},
	{ID: "clone", Title: "Clone {snapshot}", Button: "Clone", Words: words("clone"), Next: "/volume?name={name}",
		About:  "A clone is a new volume that begins as the snapshot. It is there at once, and takes no space until it is written to.",
		Fields: append([]Field{snapshot, {Name: "name", Label: "Name of the new volume"}}, placement...)},
	{ID: "export", Title: "Export {snapshot}", Button: "Download", Words: words("export"), Next: snapshotsPage, Download: "{snapshot}.export",
		About:  "Your browser saves a backup without holes and with checksums. The command import makes a volume of it, in any cluster.",
		Fields: []Field{snapshot, {Name: "since", Label: "Only what has changed since", Flag: "--since", Hint: "The name of an older snapshot. Empty: everything.", Optional: true}}},
	{ID: "growth", Title: "Measure the snapshots of {volume}", Button: "Measure", Words: words("snapshot usage"), Next: snapshotsPage, Fields: []Field{volume}, Report: true,
		About: "Counts block by block how much was written from each snapshot to the next, and what that takes."},
	{ID: "protect", Title: "Protect {snapshot}", Button: "Protect", Words: words("snapshot protect"), Next: snapshotsPage, Fields: []Field{snapshot},
		About: "A protected snapshot cannot be deleted, nor can its volume."},
	{ID: "unprotect", Title: "Unprotect {snapshot}", Button: "Unprotect", Words: words("snapshot unprotect"), Next: snapshotsPage, Fields: []Field{snapshot},
		About: "The snapshot can be deleted again, also by its schedule."},
	{ID: "delete-snapshot", Title: "Delete {snapshot}", Button: "Delete", Words: words("snapshot delete"), Next: snapshotsPage, Fields: []Field{snapshot}, Destroys: true,
		About: "The volume and its other snapshots stay as they are. The space comes back in the background."},
}

var servingActions = []*Action{
	{ID: "nbd-export", Title: "Export {volume} over NBD", Button: "Export", Words: words("nbd export"), Next: connectPage,
		About: "Says under which name the volume is served, and to whom.",
		Fields: []Field{volume, {Name: "as", Label: "Name of the export", Flag: "--as", Hint: "Empty: that of the volume.", Optional: true},
			{Name: "to", Label: "Clients", Flag: "--to", Example: "10.0.0.0/24", Hint: "Addresses or ranges, apart by commas. Empty: everybody.", Optional: true},
			{Name: "readonly", Label: "Read-only", Flag: "--read-only", Kind: Check, Optional: true},
			{Name: "on", Label: "Hosts that serve it", Flag: "--on", Hint: "Apart by commas. Empty: all.", Optional: true, More: true},
			{Name: "address", Label: "Address of its own", Flag: "--address", Hint: "It moves with the export when a host fails.", Optional: true, More: true}}},
	{ID: "nbd-unexport", Title: "Take back the export {export}", Button: "Take back", Words: words("nbd unexport"), Next: "/targets", Fields: []Field{{Name: "export", Kind: Given}},
		About: "The volume stays, and so do the connections that are there."},
	{ID: "create-target", Title: "Create an iSCSI target", Button: "Create", Words: words("iscsi create"), Next: "/target?name={name}",
		About: "The target is registered on the host of this console, whose targetd serves it. For another host, run the command there.",
		Fields: []Field{{Name: "name", Label: "Name", Flag: "-n", Example: "vmware"},
			{Name: "address", Label: "Address", Flag: "-a", Example: "192.0.2.11", Hint: "IP or IP:PORT. Empty: the host's own in each front network.", Optional: true},
			{Name: "second", Label: "Address of a second path", Flag: "-a", Optional: true, More: true},
			{Name: "account", Label: "CHAP account", Flag: "-u", Hint: "Initiators have to prove it. Empty: none.", Optional: true, More: true},
			{Name: "initiator", Label: "Initiator that may log in", Flag: "-i", Hint: "Its IQN. Empty: all.", Optional: true, More: true}}},
	{ID: "add-lun", Title: "Add a LUN to {target}", Button: "Add LUN", Words: words("iscsi lun-add"), Next: targetPage,
		About:  "The LUN gets a new volume of its own. The target may be running.",
		Fields: append([]Field{target, {Name: "lun", Label: "Number", Flag: "-l", Kind: Number, Default: "1"}, size}, placement...)},
	{ID: "grow-lun", Title: "Enlarge LUN {lun} of {target}", Button: "Enlarge", Words: words("iscsi lun-grow"), Next: targetPage, About: "Initiators are told, and rescan.",
		Fields: []Field{target, {Name: "lun", Kind: Given, Flag: "-l"}, {Name: "size", Label: "New size", Flag: "-s", Example: "200G"}}},
	{ID: "start-target", Title: "Start {target}", Button: "Start", Words: words("iscsi start"), Next: targetPage, Fields: []Field{target},
		About: "A target is started from the host that it is registered on. If that is not the host of this console, run the command there."},
	{ID: "stop-target", Title: "Stop {target}", Button: "Stop", Words: words("iscsi stop"), Next: targetPage, Fields: []Field{target}, Destroys: true,
		About: "Refused while initiators are logged in. A target is stopped, and started again, from the host that it is registered on."},
	{ID: "move", Title: "Move {resource}", Button: "Move", Words: words("shaman move-to"), Next: "/targets",
		About:  "It is prepared on the other host while it is still served. Clients notice a pause of less than a second.",
		Fields: []Field{{Name: "resource", Kind: Given}, {Name: "node", Label: "To host", Hint: "Empty: the best other one.", Optional: true}}},
	{ID: "retry", Title: "Try {resource} again", Button: "Try again", Words: words("shaman cleanup-broken"), Next: "/targets", Fields: []Field{{Name: "resource", Kind: Given}},
		About: "A broken resource is not tried again by itself. Mend the cause first."},
	{ID: "drain", Title: "Drain {host}", Button: "Drain", Words: words("shaman drain"), Next: "/host?name={host}", Fields: []Field{{Name: "host", Kind: Given}},
		About: "Moves all targets and exports to other hosts, for maintenance. Its chunk servers keep their data."},
	{ID: "undrain", Title: "Undrain {host}", Button: "Undrain", Words: words("shaman undrain"), Next: "/host?name={host}", Fields: []Field{{Name: "host", Kind: Given}},
		About: "The host may serve targets and exports again."},
}

var folder = Field{Name: "folder", Label: "Folder for its data", Hint: "On a disk of its own, with XFS or ext4."}

var serverActions = []*Action{
	{ID: "add-cs", Title: "Add a chunk server", Next: "/hosts", Script: addChunkServer,
		About: "A server is made on the machine that has its disk. Run these commands there, as root: it appears under Hosts within seconds, and the cluster begins to fill it.",
		Fields: []Field{withDefault(folder, "/pstorage/disk1/cs"), {Name: "tier", Label: "Tier", Kind: Choice, Choices: tiers, Hint: placement[2].Hint, Optional: true},
			{Name: "location", Label: "Location", Example: "0.0.1", Hint: "ROOM.ROW.RACK, as numbers.", Optional: true}}},
	{ID: "add-mds", Title: "Add a metadata server", Next: "/hosts", Script: addMetadataServer,
		About:  "Three metadata servers go on without any one of them, five without any two. Run these commands on the new machine, as root.",
		Fields: []Field{withDefault(folder, "/pstorage/disk1/mds"), {Name: "address", Label: "Address", Hint: "The new machine's. Empty: the one that it has in the back network.", Optional: true}}},
	{ID: "release", Title: "Release chunk server {server}", Button: "Release", Words: words("rm-cs --wait"), Next: "/hosts", Fields: []Field{server}, Destroys: true,
		About: "Its data are copied to the other servers first, so no copy is ever missing. Then it leaves the cluster for good."},
	{ID: "keep", Title: "Keep chunk server {server}", Button: "Keep it", Words: words("rm-cs --cancel"), Next: "/hosts", Fields: []Field{server},
		About: "Ends its release. What has been moved stays where it is."},
	{ID: "drop", Title: "Drop chunk server {server}", Button: "Drop", Words: words("rm-cs -f"), Next: "/hosts", Fields: []Field{server}, Destroys: true,
		About: "For a server whose disk is lost for good. You are told what would be lost with it before anything is done."},
	{ID: "remove-mds", Title: "Remove metadata server {server}", Button: "Remove", Words: words("rm-mds"), Next: "/hosts", Fields: []Field{server}, Destroys: true,
		About: "It leaves the cluster for good. Refused if too few of the others are up."},
}

func withDefault(f Field, value string) Field {
	f.Default = value
	return f
}

// onNewMachine returns the line of a command for a machine that may not know the cluster yet, after
// the line by which it joins. flags are pairs; those without a value are left out.
func onNewMachine(site Site, command string, flags ...string) string {
	reach := []string{"pstorage", "-c", site.Cluster, "-b", site.MDS}
	line := append(slices.Clone(reach), command)
	for pair := range slices.Chunk(flags, 2) {
		if pair[1] != "" {
			line = append(line, pair...)
		}
	}
	if site.Closed {
		return Shell(append(reach, "auth-node")...) + "\n" + Shell(line...)
	}
	return Shell(line...)
}

func addChunkServer(site Site, v url.Values) string {
	return onNewMachine(site, "make-cs", "-r", cmp.Or(v.Get("folder"), "FOLDER"), "-t", v.Get("tier"), "--location", v.Get("location")) + "\nsystemctl enable --now pstorage-csd"
}

func addMetadataServer(site Site, v url.Values) string {
	return onNewMachine(site, "make-mds", "-r", cmp.Or(v.Get("folder"), "FOLDER"), "-a", v.Get("address")) + "\nsystemctl enable --now pstorage-mdsd"
}

var (
	account = Field{Name: "account", Kind: Given}
	role    = Field{Name: "role", Label: "Role", Flag: "--role", Kind: Choice, Choices: []string{"admin", "viewer"}, Hint: "An admin can do everything here. A viewer can only look."}
)

var accountActions = []*Action{
	{ID: "create-account", Title: "Create an account", Button: "Create", Words: words("console account-create"), Next: "/accounts",
		About:  "It holds at the consoles of all metadata servers of the cluster.",
		Fields: append([]Field{{Name: "name", Label: "Name", Example: "anna"}, withDefault(role, "admin")}, passwords...)},
	{ID: "set-password", Title: "Change the password of {account}", Button: "Change password", Words: words("console account-set"), Next: "/accounts",
		About: "All sessions of the account end.", Fields: append([]Field{account}, passwords...)},
	{ID: "set-role", Title: "Change the role of {account}", Button: "Change role", Words: words("console account-set"), Next: "/accounts",
		About: "The new role holds at once.", Fields: []Field{account, role}},
	{ID: "delete-account", Title: "Delete the account {account}", Button: "Delete", Words: words("console account-delete"), Next: "/accounts", Fields: []Field{account}, Destroys: true,
		About: "All sessions of the account end."},
}

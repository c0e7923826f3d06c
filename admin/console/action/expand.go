package action

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/internal/english"
)

// Invitation is a new token with which hosts can join.
type Invitation struct {
	Token, ID string
	Validity  time.Duration
	NeedsKey  bool // the new host needs a copy of the exported disk key
}

// Inviter creates an invitation through a client.
type Inviter func(context.Context, *admin.Client) (Invitation, error)

var addHostAction = &Action{ID: "add-host", run: addHost, Title: "Create a token for new hosts", Button: "Create join command",
	Words: words("make-token --host"), Next: "/hosts",
	About: "The console creates a token, and shows the command that sets up the new host. " +
		"Anyone who has the token can add hosts with full access to the cluster until it expires.",
	Fields: []Field{{Name: "role", Label: "Role", Unlisted: true}, {Name: "devices", Optional: true, Unlisted: true}}}

// addDiskAction has the ID by which earlier versions link to it.
var addDiskAction = &Action{ID: "add-cs", Title: "Add a disk", Next: "/disks", Script: addDisk,
	About: "The command formats each disk and starts its chunk server, and the cluster then rebalances its data. " +
		"It shows its plan first, and refuses a disk that is in use."}

var addMetadataServerAction = &Action{ID: "add-mds", Title: "Add a metadata server", Next: "/hosts", Script: addMetadataServer,
	About: "The first five storage hosts get a metadata server when they join, as does a witness. " +
		"If a host of the cluster lacks one, run this command there. For a new host, use Add host instead."}

// JoinLine returns the command that sets up a new host in a role: storage, witness or front-end.
// It is empty for any other role.
func JoinLine(i Invitation, role, devices string) string {
	line := []string{"pstorage", "join", i.Token}
	switch role {
	case "storage":
		disks := &Action{Fields: []Field{{Name: "device", Flag: "--disk", List: true}}}
		line = append(line, disks.Args(url.Values{"device": {devices}})...)
	case "witness":
		line = append(line, "--witness")
	case "front-end":
	default:
		return ""
	}
	if i.NeedsKey {
		line = append(line, "--disk-key", "FILE")
	}
	return Shell(line...)
}

func addHost(ctx context.Context, t *task) error {
	role, devices := t.text("role"), t.text("devices")
	if JoinLine(Invitation{}, role, devices) == "" {
		return admin.Errorf(admin.Invalid, "invalid role %q: must be storage, witness or front-end", role)
	}
	i, err := t.Site.Invite(ctx, t.admin)
	if err != nil {
		return err
	}
	t.dialog.secret.Store(new(JoinLine(i, role, devices)))
	t.say("created join token %s, which is valid for %s", i.ID, english.LongDuration(i.Validity))
	if role == "storage" && devices == "" {
		t.say(`replace DEVICE with a disk that "pstorage disk list --unused" shows on the new host`)
	}
	if i.NeedsKey {
		t.say(`replace FILE with a copy of the disk key from "pstorage disk-key export"`)
	}
	t.say(`to revoke the token early, run "pstorage revoke-token %s"`, i.ID)
	return nil
}

// diskAdd is the command that addDisk fills in.
var diskAdd = &Action{Words: words("disk add"), Fields: []Field{{Name: "device", List: true},
	{Name: "tier", Flag: "--tier", Optional: true}, {Name: "erase", Kind: Check, Flag: "--erase", Optional: true}}}

// addDisk takes the devices that were selected, and those that were typed.
func addDisk(site Site, v url.Values) string {
	devices := strings.Join(slices.Concat(v["device"], v["other"]), " ")
	return diskAdd.Line(site, url.Values{"device": {devices}, "tier": v["tier"], "erase": v["erase"]})
}

func addMetadataServer(site Site, _ url.Values) string {
	return (&Action{Words: words("join")}).Line(site, nil)
}

package csi

import (
	"context"
	"regexp"
	"strings"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/views"
)

// Labels that the driver stores with volumes and snapshots. They are part of the stored format.
const (
	labelName        = DriverName + "/name"        // the name in the request
	labelRequest     = DriverName + "/request"     // a digest of the parameters and the source
	labelSource      = DriverName + "/source"      // of a snapshot: the UUID of its volume
	labelGroupSize   = DriverName + "/group-size"  // of a snapshot: the number of members of its group
	labelRounded     = DriverName + "/rounded"     // REQUESTED/ACTUAL, in bytes
	labelNotGrown    = DriverName + "/not-grown"   // the last attempt to grow the file system has failed
	labelUnformatted = DriverName + "/unformatted" // see format.go
	labelFormatting  = DriverName + "/formatting"
	labelFormatter   = DriverName + "/formatter"
)

// maxName is the specification's limit for the names of volumes and snapshots, in bytes.
const maxName = 128

// idSpace is the namespace of derived UUIDs. It is part of the stored format.
var idSpace = uuid.NewSHA1(uuid.NameSpaceDNS, []byte(DriverName))

// derivedID returns the UUID of the object of a kind that has a name.
func derivedID(kind, name string) string {
	return uuid.NewSHA1(idSpace, []byte(kind+"\x00"+name)).String()
}

// isID reports whether a text is a UUID in its canonical form. Other spellings would evade the
// detection of concurrent calls.
func isID(text string) bool {
	id, err := uuid.Parse(text)
	return err == nil && id.String() == text && id != uuid.Nil
}

func checkName(name string) error {
	if len(name) > maxName {
		return invalidf("the name has %d bytes, and the maximum is %d", len(name), maxName)
	}
	return required("name", name)
}

var plainName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// storedName returns the name that a volume or snapshot has in the cluster. The specification
// allows characters that the cluster interprets, such as / and @.
func storedName(name, id string) string {
	if !plainName.MatchString(name) || uuid.Validate(name) == nil {
		return "csi-" + id
	}
	return name
}

// nameLabel returns a name as the value of a label, which cannot contain control characters.
func nameLabel(name string) string { return strings.Join(strings.Fields(name), " ") }

// volume looks up a volume by its ID.
func (c *Config) volume(ctx context.Context, id string) (views.Volume, error) {
	if err := required("volume ID", id); err != nil {
		return views.Volume{}, err
	}
	if !isID(id) {
		return views.Volume{}, admin.Errorf(admin.NotFound, "volume %q does not exist: volume IDs are UUIDs", id)
	}
	return c.Admin.VolumeByUUID(ctx, id)
}

// snapshot looks up a snapshot by its ID.
func (c *Config) snapshot(ctx context.Context, id string) (views.Snapshot, error) {
	if err := required("snapshot ID", id); err != nil {
		return views.Snapshot{}, err
	}
	if !isID(id) {
		return views.Snapshot{}, admin.Errorf(admin.NotFound, "snapshot %q does not exist: snapshot IDs are UUIDs", id)
	}
	return c.Admin.SnapshotByUUID(ctx, id)
}

// tokenPrefix distinguishes the page tokens of this driver from arbitrary text.
const tokenPrefix = "after:"

type pageRequest interface {
	GetMaxEntries() int32
	GetStartingToken() string
}

// pageFilter selects the page that a request asks for, among the objects with the given labels.
func pageFilter(r pageRequest, labels ...string) (admin.Filter, error) {
	after, ours := strings.CutPrefix(r.GetStartingToken(), tokenPrefix)
	if !ours && after != "" {
		return admin.Filter{}, status.Errorf(codes.Aborted, "invalid starting token %q; restart the list", after)
	}
	return admin.Filter{Labels: labels, Limit: int(r.GetMaxEntries()), After: after}, nil
}

func nextToken(next string) string {
	if next == "" {
		return ""
	}
	return tokenPrefix + next
}

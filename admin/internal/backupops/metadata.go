package backupops

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/meta/targetpb"
)

// metadataVersion changes when an earlier release would misread Metadata, for example by
// missing a new access restriction. Fields that may be ignored need no new version.
// Only listings have version 2, and only LUNs with a marked serial number or of a target with masks
// version 3, so earlier releases still read the other backups.
const (
	metadataVersion = 1
	listingVersion  = 2
	sanVersion      = 3
)

// Metadata is what a backup records besides the data. Its JSON is part of the repository
// format. It contains no secret: CHAP accounts are recorded by name.
type Metadata struct {
	Version   int    `json:"version"`
	Cluster   string `json:"cluster,omitempty"`
	ClusterID string `json:"cluster_id"`
	Schedule  string `json:"schedule,omitempty"` // that made the backup
	// ScheduleID tells the schedule from others that had its name. Releases before 0.7 record none.
	ScheduleID uint64 `json:"schedule_id,omitempty"`
	Extra      bool   `json:"extra,omitempty"` // the schedule already had a backup of that period

	// File and Layer identify the snapshot within the cluster. Its UUID does not, since a user can
	// give the UUID of a deleted snapshot to another one.
	File  uint64 `json:"file"`
	Layer uint32 `json:"layer"`
	// DataGeneration is the volume's before the backup read it. Only a backup of the present
	// generation can be a base (R22base).
	DataGeneration uint64 `json:"data_generation,omitempty"`
	// Existing is set if the backup did not take its snapshot, which can therefore be of any age.
	Existing bool `json:"existing_snapshot,omitempty"`

	UUID             string            `json:"uuid"`
	Serial           string            `json:"serial,omitempty"`     // by which initiators identify the disk, as a UUID
	Length           uint64            `json:"length"`               // a file in a mount can end within a sector
	Attributes       attr.Values       `json:"attributes,omitempty"` // set on the volume itself
	Effective        attr.Values       `json:"effective_attributes,omitempty"`
	Labels           views.Labels      `json:"labels,omitempty"`
	SnapshotSchedule *views.Schedule   `json:"snapshot_schedule,omitempty"`
	Directories      []DirectoryRecord `json:"directories,omitempty"` // from the top down, without the root
	Disk             string            `json:"disk,omitempty"`        // the ploop disk that this LUN serves in place of own data
	Target           *TargetRecord     `json:"target,omitempty"`
	Exports          []ExportRecord    `json:"exports,omitempty"`

	Directory bool       `json:"directory,omitempty"` // the data is a listing
	IsFile    bool       `json:"is_file,omitempty"`   // it is a file of a mount, which its path identifies
	PartOf    string     `json:"part_of,omitempty"`   // the listing of the same group that this file belongs to
	Ownership *Ownership `json:"ownership,omitempty"` // absent: the default
}

// DirectoryRecord is a directory above a volume.
type DirectoryRecord struct {
	Path       string      `json:"path"`
	Attributes attr.Values `json:"attributes,omitempty"`
	Quota      uint64      `json:"quota,omitempty"`
	UUID       string      `json:"uuid,omitempty"` // absent before 0.5
	// TenantLimits are those of the directory itself, by resource. Nil means unknown.
	TenantLimits map[string]uint64 `json:"tenant_limits,omitzero"`
}

// TargetRecord lists all LUNs of a target, so that the newest record shows which volumes have left.
type TargetRecord struct {
	IQN        string            `json:"iqn"`
	Portals    []string          `json:"portals"` // as ADDRESS,GROUP
	Groups     []GroupRecord     `json:"groups,omitempty"`
	Initiators []string          `json:"initiators,omitempty"` // none: all
	Account    string            `json:"account,omitempty"`
	Mutual     string            `json:"mutual_account,omitempty"`
	Comment    string            `json:"comment,omitempty"`
	LUNs       []LUNRecord       `json:"luns"`
	Hosts      []string          `json:"hosts,omitempty"` // of each portal, if the target spans hosts
	HostGroups []HostGroupRecord `json:"host_groups,omitempty"`
}

// HostGroupRecord is a host group that a LUN of the target names.
type HostGroupRecord struct {
	Name       string   `json:"name"`
	Initiators []string `json:"initiators"`
	Account    string   `json:"account,omitempty"`
}

// GroupRecord is a portal group of a target.
type GroupRecord struct {
	ID        uint32 `json:"id"`
	State     uint32 `json:"state"`
	Preferred bool   `json:"preferred,omitempty"`
}

// LUNRecord is a LUN of a target.
type LUNRecord struct {
	Number    uint32    `json:"lun"`
	Path      string    `json:"path"`
	BlockSize uint32    `json:"block_size"`
	ReadOnly  bool      `json:"read_only,omitempty"`
	UUID      string    `json:"uuid,omitempty"`   // of the volume; absent before 0.5
	Groups    *[]string `json:"groups,omitempty"` // as in views.LUN
}

// isOf reports whether the LUN served the volume of a backup, and not only one of its name.
func (l LUNRecord) isOf(b *repo.Backup) bool {
	return l.Path == pathOf(b.Volume) && (l.UUID == "" || l.UUID == volumeUUID(b))
}

// reassignsLUN reports whether two records of a target have different volumes at one LUN.
func (t *TargetRecord) reassignsLUN(other *TargetRecord) bool {
	return slices.ContainsFunc(t.LUNs, func(l LUNRecord) bool {
		return slices.ContainsFunc(other.LUNs, func(o LUNRecord) bool {
			return o.Number == l.Number && (o.UUID != l.UUID || o.UUID == "" && o.Path != l.Path)
		})
	})
}

// ExportRecord is an NBD export of a volume.
type ExportRecord struct {
	Name     string   `json:"name"`
	Address  string   `json:"address,omitempty"`
	ReadOnly bool     `json:"read_only,omitempty"`
	Hosts    []string `json:"hosts,omitempty"`   // none: all
	Clients  []string `json:"clients,omitempty"` // none: all
}

// MetadataOf decodes the metadata of a backup. With an error, the result is empty.
func MetadataOf(b *repo.Backup) (Metadata, error) {
	var m Metadata
	if b.Err != nil {
		return m, &kindError{ErrDamaged, b.Err}
	}
	err := json.Unmarshal(b.Metadata, &m)
	switch {
	case m.Version > sanVersion:
		return Metadata{}, errorf(ErrRefused, "backup %s was made by a later version of pstorage; upgrade, or restore it to a file", Name(b))
	case err != nil || m.Version < 1 || m.Directory != IsListing(b.Volume):
		return Metadata{}, errorf(ErrDamaged, "backup %s does not describe its volume; restore it to a file", Name(b))
	}
	return m, nil
}

// predates reports whether a has an earlier state of the same volume than b, whichever backup was
// made first. Dates alone do not decide, because they have whole seconds and a clock can be wrong.
// Nor do layers, which mds-recover can reset, before 0.5 without changing the generation. They
// overrule the dates only if the repository's order agrees with them.
func predates(a, b *repo.Backup) bool {
	x, _ := MetadataOf(a) // without metadata, the order is unknown
	y, _ := MetadataOf(b)
	certain := x.File == y.File && x.DataGeneration == y.DataGeneration && wasStoredBefore(a, b)
	return x.UUID != "" && x.UUID == y.UUID && x.ClusterID == y.ClusterID && (certain || !a.Created.After(b.Created)) &&
		cmp.Or(cmp.Compare(x.File, y.File), cmp.Compare(x.Layer, y.Layer)) < 0
}

// wasStoredBefore prefers sequence numbers, because a copy of a repository has new times.
func wasStoredBefore(a, b *repo.Backup) bool {
	if a.Volume == b.Volume {
		return a.Sequence < b.Sequence
	}
	return a.Stored.Before(b.Stored)
}

// Name returns the name of a backup on the command line.
func Name(b *repo.Backup) string { return views.Backup{ID: b.ID.String(), Volume: b.Volume}.At() }

// View describes a backup for users.
func View(b *repo.Backup) views.Backup {
	m, _ := MetadataOf(b) // the data of such a backup can still be read
	view := views.Backup{ID: b.ID.String(), Volume: b.Volume}
	if b.Err != nil {
		view.Error = b.Err.Error()
		return view
	}
	view.VolumeUUID, view.Cluster, view.ClusterID, view.Schedule, view.Labels = m.UUID, m.Cluster, m.ClusterID, m.Schedule, m.Labels
	view.Directory, view.PartOf = m.Directory, m.PartOf
	view.Sequence, view.Created, view.CreatedUnix = b.Sequence, b.Created.UTC(), b.Created.Unix()
	view.Size, view.Data, view.Read, view.Uploaded = b.Size, b.Stats.Data, b.Stats.Read, b.Stats.Uploaded
	if b.Group != (repo.ID{}) {
		view.Group, view.GroupSize = b.Group.String(), b.GroupSize
	}
	return view
}

// DirectoriesAbove returns the records of the directories above a path, from the top down. It
// ignores records of any other path.
func (m *Metadata) DirectoriesAbove(volume string) (records []DirectoryRecord) {
	for dir := path.Dir(volume); len(dir) > 1; dir = path.Dir(dir) {
		if i := slices.IndexFunc(m.Directories, func(d DirectoryRecord) bool { return d.Path == dir }); i >= 0 {
			records = slices.Insert(records, 0, m.Directories[i])
		}
	}
	return records
}

// IsAtLeastAsOpenAs reports whether the recorded target admits every initiator that another target
// does. Other addresses are accepted while that target is stopped, since a new site may need them.
func (t *TargetRecord) IsAtLeastAsOpenAs(other *targetpb.Target) bool {
	now := newTargetRecord(other)
	return (t.Account == "" || t.Account == now.Account) && (t.Mutual == "" || t.Mutual == now.Mutual) &&
		(len(t.Initiators) == 0 || len(now.Initiators) > 0 && isSubset(now.Initiators, t.Initiators)) &&
		(!other.GetEnabled() || isSubset(now.Portals, t.Portals))
}

func isSubset(part, whole []string) bool {
	return !slices.ContainsFunc(part, func(s string) bool { return !slices.Contains(whole, s) })
}

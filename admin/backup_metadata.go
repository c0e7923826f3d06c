package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path"
	"slices"

	"github.com/google/uuid"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// metadataVersion changes when an earlier release would misread backupMetadata, for example by
// missing a new access restriction. Fields that may be ignored need no new version.
const metadataVersion = 1

// backupMetadata is what a backup records besides the data. Its JSON is part of the repository
// format. It contains no secret: CHAP accounts are recorded by name.
type backupMetadata struct {
	Version   int    `json:"version"`
	Cluster   string `json:"cluster,omitempty"`
	ClusterID string `json:"cluster_id"`
	Schedule  string `json:"schedule,omitempty"` // that made the backup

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
	Directories      []directoryRecord `json:"directories,omitempty"` // from the top down, without the root
	Disk             string            `json:"disk,omitempty"`        // the ploop disk that this LUN serves in place of own data
	Target           *targetRecord     `json:"target,omitempty"`
	Exports          []exportRecord    `json:"exports,omitempty"`
}

type directoryRecord struct {
	Path       string      `json:"path"`
	Attributes attr.Values `json:"attributes,omitempty"`
	Quota      uint64      `json:"quota,omitempty"`
}

// targetRecord lists all LUNs of a target, so that the newest record shows which volumes have left.
type targetRecord struct {
	IQN        string        `json:"iqn"`
	Portals    []string      `json:"portals"` // as ADDRESS,GROUP
	Groups     []groupRecord `json:"groups,omitempty"`
	Initiators []string      `json:"initiators,omitempty"` // none: all
	Account    string        `json:"account,omitempty"`
	Mutual     string        `json:"mutual_account,omitempty"`
	Comment    string        `json:"comment,omitempty"`
	LUNs       []lunRecord   `json:"luns"`
}

type groupRecord struct {
	ID        uint32 `json:"id"`
	State     uint32 `json:"state"`
	Preferred bool   `json:"preferred,omitempty"`
}

type lunRecord struct {
	Number    uint32 `json:"lun"`
	Path      string `json:"path"`
	BlockSize uint32 `json:"block_size"`
	ReadOnly  bool   `json:"read_only,omitempty"`
}

type exportRecord struct {
	Name     string   `json:"name"`
	Address  string   `json:"address,omitempty"`
	ReadOnly bool     `json:"read_only,omitempty"`
	Hosts    []string `json:"hosts,omitempty"`   // none: all
	Clients  []string `json:"clients,omitempty"` // none: all
}

// metadataOf decodes the metadata of a backup. With an error, the result is empty.
func metadataOf(b *repo.Backup) (backupMetadata, error) {
	var m backupMetadata
	if b.Err != nil {
		return m, withCode(b.Err, Damaged)
	}
	err := json.Unmarshal(b.Metadata, &m)
	switch {
	case m.Version > metadataVersion:
		return backupMetadata{}, Errorf(Refused, "backup %s was made by a later version of pstorage; upgrade, or restore it to a file", backupName(b))
	case err != nil || m.Version < 1:
		return backupMetadata{}, Errorf(Damaged, "backup %s does not describe its volume; restore it to a file", backupName(b))
	}
	return m, nil
}

// predates reports whether a has an earlier state of the same volume than b, whichever backup was
// made first. Dates alone do not decide, because they have whole seconds and a clock can be wrong.
func predates(a, b *repo.Backup) bool {
	x, _ := metadataOf(a) // without metadata, the order is unknown
	y, _ := metadataOf(b)
	return x.UUID != "" && x.UUID == y.UUID && x.ClusterID == y.ClusterID && !a.Created.After(b.Created) &&
		cmp.Or(cmp.Compare(x.File, y.File), cmp.Compare(x.Layer, y.Layer)) < 0
}

// backupName returns the name of a backup on the command line.
func backupName(b *repo.Backup) string { return views.Backup{ID: b.ID.String(), Volume: b.Volume}.At() }

func backupView(b *repo.Backup) views.Backup {
	m, _ := metadataOf(b) // the data of such a backup can still be read
	view := views.Backup{ID: b.ID.String(), Volume: b.Volume}
	if b.Err != nil {
		view.Error = b.Err.Error()
		return view
	}
	view.VolumeUUID, view.Cluster, view.ClusterID, view.Schedule, view.Labels = m.UUID, m.Cluster, m.ClusterID, m.Schedule, m.Labels
	view.Sequence, view.Created, view.CreatedUnix = b.Sequence, b.Created.UTC(), b.Created.Unix()
	view.Size, view.Data, view.Read, view.Uploaded = b.Size, b.Stats.Data, b.Stats.Read, b.Stats.Uploaded
	if b.Group != (repo.ID{}) {
		view.Group, view.GroupSize = b.Group.String(), b.GroupSize
	}
	return view
}

// BackupClusterID returns the ID by which backups identify this cluster.
func (c *Client) BackupClusterID(ctx context.Context) (string, error) {
	reply, err := callMeta(ctx, c, metapb.MetaClient.Members, &metapb.MembersRequest{})
	if err == nil && len(reply.GetClusterId()) == 0 {
		return "", Errorf(Unavailable, "the metadata servers did not return the cluster ID; try again")
	}
	return hex.EncodeToString(reply.GetClusterId()), c.Explain("contact the cluster", err)
}

// describer collects the metadata of the backups of one run.
type describer struct {
	c           *Client
	cluster     uuid.UUID
	common      backupMetadata
	exports     []*metapb.Export
	directories map[string]directoryRecord // by path
}

func (c *Client) newDescriber(ctx context.Context, schedule string) (*describer, error) {
	id, err := c.BackupClusterID(ctx)
	if err != nil {
		return nil, err
	}
	cluster, err := uuid.Parse(id)
	if err != nil {
		return nil, fmt.Errorf("the metadata servers returned an invalid cluster ID: %w", err)
	}
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListExports, &metapb.ListExportsRequest{})
	if err != nil {
		return nil, c.Explain("list exports", err)
	}
	common := backupMetadata{Version: metadataVersion, Cluster: c.config.Cluster, ClusterID: id, Schedule: schedule}
	return &describer{c, cluster, common, reply.GetExports(), map[string]directoryRecord{}}, nil
}

// describe returns the metadata for the backup of a snapshot of a volume.
func (d *describer) describe(ctx context.Context, f *metapb.FileInfo, s *metapb.Snapshot, taken bool) (_ json.RawMessage, err error) {
	m, view := d.common, views.NewVolume(f)
	m.File, m.Layer, m.Length, m.Disk = s.GetFile(), s.GetLayer(), s.GetSize(), f.GetDisk()
	m.UUID, m.Labels, m.SnapshotSchedule = view.UUID, view.Labels, view.Schedule
	m.DataGeneration = f.GetDataGeneration()
	m.Serial, m.Existing = f.SerialNumber(d.cluster).String(), !taken
	m.Attributes, m.Effective = attr.ValuesOf(f.GetOwn()), attr.ValuesOf(f.GetEffective())
	for dir := path.Dir(f.GetPath()); len(dir) > 1; dir = path.Dir(dir) {
		record, err := d.directory(ctx, dir)
		if err != nil {
			return nil, err
		}
		m.Directories = slices.Insert(m.Directories, 0, record)
	}
	for _, e := range d.exports {
		if e.GetPath() == f.GetPath() && e.GetSnapshot() == "" {
			m.Exports = append(m.Exports, exportRecord{e.GetName(), e.GetAddress(), e.GetReadOnly(), e.GetHosts(), e.GetClients()})
		}
	}
	if f.GetTarget() != "" {
		t, _, err := d.c.findTarget(ctx, "target", f.GetTarget(), false)
		if err != nil {
			return nil, err
		}
		m.Target = newTargetRecord(t)
	}
	return json.Marshal(m)
}

func (d *describer) directory(ctx context.Context, dir string) (directoryRecord, error) {
	if record, known := d.directories[dir]; known {
		return record, nil
	}
	f, err := d.c.lookup(ctx, dir)
	if err != nil {
		return directoryRecord{}, d.c.Explain(dir[1:], err)
	}
	d.directories[dir] = directoryRecord{dir, attr.ValuesOf(f.GetOwn()), ownQuota(f)}
	return d.directories[dir], nil
}

// ownQuota returns the quota of a directory itself, or 0.
func ownQuota(f *metapb.FileInfo) uint64 {
	if q := f.GetQuotas(); len(q) > 0 && q[0].GetPath() == f.GetPath() {
		return q[0].GetLimit()
	}
	return 0
}

func newTargetRecord(t *targetpb.Target) *targetRecord {
	return &targetRecord{
		IQN: t.GetName(), Initiators: t.GetInitiators(), Account: t.GetAccount(), Mutual: t.GetMutual(), Comment: t.GetComment(),
		Portals: views.Map(t.GetPortals(), func(p *targetpb.Portal) string { return fmt.Sprintf("%s,%d", p.GetAddress(), max(p.GetGroup(), 1)) }),
		Groups:  views.Map(t.GetGroups(), func(g *targetpb.Group) groupRecord { return groupRecord{g.GetId(), g.GetState(), g.GetPreferred()} }),
		LUNs: views.Map(t.GetLuns(), func(l *targetpb.Lun) lunRecord {
			return lunRecord{l.GetNumber(), l.GetPath(), l.GetBlockSize(), l.GetReadOnly()}
		}),
	}
}
